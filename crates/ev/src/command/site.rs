//! `standby-*`: sets a standby site up, and moves VMs between the sites.

use std::time::{Duration, Instant};

use ev_api::client::Client;
use ev_api::routes::{
    AddSource, AllowStandbySite, ChangeSource, HandOverToSite, RemoveSource, RevokeStandbySite, ShowSites, ShowVm,
    StartCopies, YieldToSite,
};
use ev_api::site::{CopyState, SiteHandOver, SiteStart, SiteVmView, SourceSettings, VmChoice};
use ev_api::vm::PowerState;
use ev_receivers::read_secret;

use super::confirm::confirm_plan;
use super::host::print_notes;
use super::site_list;
use crate::args::{ChoiceArgs, Format, SiteCommand, SourceArgs, StartArgs, Wait};
use crate::exit::Failure;
use crate::{output, secret, wait};

const INTERVAL: Duration = Duration::from_millis(200);

pub async fn run(client: &Client, format: Format, command: SiteCommand) -> Result<(), Failure> {
    let done = match command {
        SiteCommand::List => return output::show(format, &client.ask(ShowSites {}).await?, site_list::text),
        SiteCommand::Token { name, choice: which } => {
            let made = client.ask(AllowStandbySite { site: name, choice: choice(which) }).await?;
            let addresses: Vec<String> = made.addresses.iter().map(ToString::to_string).collect();
            eprintln!(
                "The token is shown only now. Give it to this command on the standby site:\n  ev standby-add {} {}",
                made.pool,
                addresses.join(" ")
            );
            return output::show(format, &made, |made| made.token.clone());
        }
        SiteCommand::Add { name, addresses, settings: given } => {
            let how = settings(*given)?;
            let token = Some(how.token.map_or_else(|| secret::typed("Token: "), Ok)?);
            let mut done =
                client.ask(AddSource { site: name, how: SourceSettings { addresses, token, ..how } }).await?;
            done.notes.push("ev standby-list shows when the first copies are complete".to_owned());
            done
        }
        SiteCommand::Set { name, addresses, settings: given } => {
            client.ask(ChangeSource { site: name, how: SourceSettings { addresses, ..settings(*given)? } }).await?
        }
        SiteCommand::HandOver { vms, all, to, yes, wait } => {
            return hand_over(client, SiteHandOver { vms, to }, all, yes, wait).await;
        }
        SiteCommand::Start(how) => return start(client, how).await,
        SiteCommand::Yield { vm } => client.ask(YieldToSite { vm }).await?,
        SiteCommand::Remove { name } => client.ask(RemoveSource { site: name }).await?,
        SiteCommand::Revoke { name } => client.ask(RevokeStandbySite { site: name }).await?,
    };
    print_notes(&done);
    Ok(())
}

fn choice(ChoiceArgs { vm, label, all }: ChoiceArgs) -> VmChoice {
    VmChoice { vms: vm, label, all }
}

fn settings(given: SourceArgs) -> Result<SourceSettings, Failure> {
    Ok(SourceSettings {
        addresses: Vec::new(),
        token: given.secret_file.as_deref().map(read_secret).transpose().map_err(Failure::local)?,
        choice: Some(choice(given.choice)).filter(|choice| *choice != VmChoice::default()),
        every_s: given.every,
        limit_bytes_per_s: given.limit,
        networks: given.network.into_iter().collect(),
        keep_last: given.keep.keep_last,
        keep_hourly: given.keep.keep_hourly,
        keep_daily: given.keep.keep_daily,
        keep_weekly: given.keep.keep_weekly,
        keep_monthly: given.keep.keep_monthly,
        from_backups: given.from_backups,
    })
}

/// A person can also name a VM by its UUID.
async fn names(client: &Client, vms: Vec<String>) -> Result<Vec<String>, Failure> {
    let mut names = Vec::new();
    for vm in vms {
        names.push(client.ask(ShowVm { vm }).await?.name);
    }
    Ok(names)
}

async fn hand_over(client: &Client, how: SiteHandOver, all: bool, yes: bool, wait: Wait) -> Result<(), Failure> {
    let mut vms = names(client, how.vms).await?;
    if all {
        let sites = client.ask(ShowSites {}).await?.standbys.into_iter();
        let copies =
            sites.filter(|site| how.to.as_ref().is_none_or(|to| *to == site.name)).flat_map(|site| site.copies);
        vms.extend(copies.filter(|copy| copy.state != CopyState::Owner).map(|copy| copy.vm));
    }
    if !vms.is_empty() {
        eprintln!("These VMs will shut down, and only the standby site can start them again: {}", vms.join(", "));
        confirm_plan(yes, "the VMs may shut down")?;
    }
    print_notes(&client.ask(HandOverToSite { how: SiteHandOver { vms: vms.clone(), ..how } }).await?);
    for vm in vms.iter().filter(|_| wait.wait) {
        if wait_while(client, vm, CopyState::Leaving, wait).await? == CopyState::Owner {
            return Err(Failure::local(format!("{vm} stays on this site, because it was asked to run")));
        }
    }
    Ok(())
}

async fn start(client: &Client, how: StartArgs) -> Result<(), Failure> {
    let StartArgs { vms, all, from, other_site_is_off, snapshot, give_up_present, compare, yes, wait } = how;
    let (mut vms, known) = (names(client, vms).await?, client.ask(ShowSites {}).await?.vms);
    let is_copy = |one: &&SiteVmView| one.state.is_copy();
    let copies: Vec<&SiteVmView> =
        known.iter().filter(is_copy).filter(|one| all && (from.is_none() || one.source == from)).collect();
    if copies.windows(2).any(|pair| pair[0].source != pair[1].source) {
        return Err(Failure::usage("the copies come from several sites: choose one with --from, or name the VMs"));
    }
    let (ready, missing): (Vec<&SiteVmView>, Vec<&SiteVmView>) =
        copies.iter().partition(|one| one.taken.is_some() || one.has_own_data);
    missing
        .iter()
        .for_each(|one| eprintln!("Warning: {} is left out, because this site has no complete copy of it", one.vm));
    vms.extend(ready.iter().map(|one| one.vm.clone()));
    if other_site_is_off && !vms.is_empty() {
        for one in known.iter().filter(is_copy).filter(|one| vms.contains(&one.vm)) {
            eprintln!("{}: {}", one.vm, origin(one, snapshot.as_deref()));
        }
        eprintln!("All later changes will be missing. If the other site runs these VMs too, their data will diverge.");
        confirm_plan(yes, "the other site is off")?;
    }
    print_notes(
        &client
            .ask(StartCopies {
                how: SiteStart { vms: vms.clone(), other_site_is_off, snapshot, give_up_present, compare },
            })
            .await?,
    );
    for vm in vms.iter().filter(|_| wait.wait) {
        if !matches!(wait_while(client, vm, CopyState::Starting, wait).await?, CopyState::Owner | CopyState::Conflict) {
            return Err(Failure::local(format!("the start of {vm} was cancelled")).hint("see ev event-list"));
        }
        wait::until(client, vm, wait, &format!("the start of {vm}"), |view| Ok(view.power == PowerState::Running))
            .await?;
    }
    let left_out: Vec<&str> = missing.iter().map(|one| one.vm.as_str()).collect();
    if left_out.is_empty() {
        return Ok(());
    }
    Err(Failure::local(format!("these VMs were not started, because they have no copy: {}", left_out.join(", ")))
        .hint("restore them from backups: see ev backup-list"))
}

fn origin(one: &SiteVmView, snapshot: Option<&str>) -> String {
    match (snapshot, one.taken) {
        (Some(name), _) => format!("starts from the state {name}"),
        (None, Some(taken)) => {
            format!("starts from its state of {}, which is {} old", output::time(taken), site_list::age(taken))
        }
        (None, None) if one.has_own_data => "starts with the data that it last had on this site".to_owned(),
        (None, None) => "has no complete copy".to_owned(),
    }
}

/// Returns the next state. The pool keeps trying, so a trouble is only printed.
async fn wait_while(client: &Client, vm: &str, state: CopyState, wait: Wait) -> Result<CopyState, Failure> {
    let (begun, mut told) = (Instant::now(), None);
    while begun.elapsed() < Duration::from_secs(wait.timeout) {
        let trouble = match client.ask(ShowSites {}).await.map(|sites| sites.vms.into_iter().find(|one| one.vm == vm)) {
            Ok(Some(one)) if one.state == state => one.trouble,
            Ok(other) => return Ok(other.map_or(CopyState::NoCopy, |one| one.state)),
            Err(error) => Some(error.to_string()),
        };
        if let Some(trouble) = trouble.filter(|trouble| told.as_ref() != Some(trouble)) {
            eprintln!("{vm} waits: {}", told.insert(trouble));
        }
        tokio::time::sleep(INTERVAL).await;
    }
    Err(Failure::TimedOut {
        what: vm.to_owned(),
        seconds: wait.timeout,
        hint: "the pool keeps trying: see ev standby-list".to_owned(),
    })
}

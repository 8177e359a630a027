//! `setup`: makes this machine a host of a pool (ADR 76). It reads from `evd.toml` and from the pool which steps are
//! done, so an interrupted run continues.
//!
//! ```text
//! first host:   check ─ look ─ evd.toml ─ make the pool ─ token ─ wait ─────────────► look ─ private links ─ summary
//!                                                           │                          ▲
//! second host:                                      check ──┴─ look ─ evd.toml ─ join ─┴─ summary
//! ```

mod changes;
mod dialog;
mod machine;
mod networks;
mod settings;
mod summary;
mod ups;

use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use ev_api::client::{Client, ClientError};
use ev_api::host::{HostState, HostView};
use ev_api::pool::{JoinTokenRequest, MemberKind};
use ev_api::routes::{CreateHostToken, ListHosts, ListUsers, ShowPool, ShowVersion};
use ev_api::token::JoinTokenText;
use ev_setup::proposal::{Proposed, Side};

use self::changes::Change;
use self::dialog::{Dialog, NONE, say};
use self::settings::{Existing, Settings};
use self::summary::Summary;
use crate::args::{Global, SetupArgs};
use crate::exit::Failure;
use crate::{connect, output, secret};

/// How long the token for the second host works, and how long a person's run waits for that host.
const SECOND_HOST_S: u64 = 3600;
/// How long the pool may be without a master, as after a restart of evd. Then the command fails.
const POOL_TIMEOUT: Duration = Duration::from_secs(60);
/// Time between two questions to the pool.
const LOOK_PAUSE: Duration = Duration::from_millis(500);

/// One run of the command.
struct Setup<'a> {
    global: &'a Global,
    options: &'a SetupArgs,
    dialog: Dialog,
    client: Client,
    summary: Summary,
}

pub async fn run(global: &Global, options: &SetupArgs) -> Result<(), Failure> {
    if global.pool.is_some() {
        let hint = "leave out --pool and EV_POOL. To name the new pool, use --pool-name";
        return Err(Failure::usage("ev setup works only on the machine that it sets up").hint(hint));
    }
    let existing = Existing::read();
    machine::check(&existing, options)?;
    let (dialog, client) = (Dialog::new(options.yes), connect::local(global));
    let mut setup = Setup { global, options, dialog, client, summary: Summary::default() };
    if setup.is_member(&existing).await? {
        setup.complete_pool().await?;
    } else {
        setup.become_member(&existing).await?;
    }
    // A person may end the wait for the second host with Ctrl+C.
    setup.offer_ups().await?;
    setup.expect_second_host().await?;
    // A host that has just joined has chosen its links already.
    if !setup.summary.has_joined {
        setup.add_private_links().await?;
    }
    setup.summary.complete(&setup.client).await?;
    output::show(global.output, &setup.summary, Summary::text)
}

/// Repeats a question that changes nothing until the pool answers.
async fn patiently<T, F: Future<Output = Result<T, ClientError>>>(ask: impl Fn() -> F) -> Result<T, Failure> {
    let begun = Instant::now();
    loop {
        match Box::pin(ask()).await {
            Err(_) if begun.elapsed() < POOL_TIMEOUT => tokio::time::sleep(LOOK_PAUSE).await,
            answer => return answer.map_err(Failure::from),
        }
    }
}

async fn hosts(client: &Client) -> Result<Vec<HostView>, Failure> {
    patiently(|| client.ask(ListHosts {})).await
}

/// Waits until the hosts fulfil a condition. `false`: they did not within the limit.
async fn until(client: &Client, limit: Duration, done: impl Fn(&[HostView]) -> bool) -> Result<bool, Failure> {
    let begun = Instant::now();
    while !done(&hosts(client).await?) {
        if begun.elapsed() >= limit {
            return Ok(false);
        }
        tokio::time::sleep(LOOK_PAUSE).await;
    }
    Ok(true)
}

fn are_together(hosts: &[HostView]) -> bool {
    hosts.len() > 1 && hosts.iter().all(|host| host.state == HostState::Online)
}

fn valid_name(name: &str) -> Result<String, Failure> {
    ev_core::pool::check_name(name).map_err(|refusal| Failure::usage(refusal.to_string()))?;
    Ok(name.to_owned())
}

fn quorum_address(invitation: &str) -> Result<IpAddr, Failure> {
    let address = invitation.split_once('/').and_then(|(address, _)| address.parse::<SocketAddr>().ok());
    address.map(|address| address.ip()).ok_or_else(|| {
        Failure::usage("this is not an invitation. Run ev-quorumd invite on the quorum server, and use the whole line")
    })
}

impl Setup<'_> {
    /// Only evd knows whether this host is a member, so a configured evd is started first.
    async fn is_member(&mut self, existing: &Existing) -> Result<bool, Failure> {
        let running = self.client.ask(ShowVersion {}).await.ok();
        let is_member = running.as_ref().is_some_and(|evd| evd.member);
        let is_stale = settings::is_newer_than(&self.global.socket);
        let must_start = match existing {
            Existing::Absent => false,
            Existing::Own(_) => running.is_none() || is_stale,
            Existing::HandWritten => running.is_none() || (is_stale && !is_member),
        };
        if !must_start {
            return Ok(is_member);
        }
        self.apply(vec![Change::StartDaemon]).await?;
        Ok(self.client.ask(ShowVersion {}).await?.member)
    }

    async fn become_member(&mut self, existing: &Existing) -> Result<(), Failure> {
        let (of_pool, member) = if self.options.join { self.plan_join()? } else { self.plan_pool()? };
        let mut changes = match existing {
            Existing::Absent => self.plan_host(None, member).await?,
            Existing::Own(old) => self.plan_host(Some(old), member).await?,
            Existing::HandWritten => Vec::new(),
        };
        changes.extend(of_pool);
        self.apply(changes).await
    }

    /// The changes that join a pool, and the address of one of its hosts.
    fn plan_join(&self) -> Result<(Vec<Change>, Option<IpAddr>), Failure> {
        let token = match secret::given_token(self.global)? {
            Some(token) => token,
            None if self.dialog == Dialog::Person => secret::typed("Token from the first host (not shown): ")?,
            None => {
                let hint = "ev host-token prints one on the first host. Give it with --token-file FILE or EV_TOKEN";
                return Err(Failure::usage("cannot join without a token").hint(hint));
            }
        };
        let address = token.parse::<JoinTokenText>().map_err(|error| Failure::usage(error.to_string()))?.address.ip();
        Ok((vec![Change::Join { token, address }], Some(address)))
    }

    /// The changes that make a pool, and the address of its quorum server.
    fn plan_pool(&self) -> Result<(Vec<Change>, Option<IpAddr>), Failure> {
        say("This host will make a new pool. To join a pool instead, run: ev setup --join");
        let (given, usual) = (self.options.pool_name.clone(), Proposed::Sure("pool".to_owned()));
        let name = self.dialog.ask("Name of the pool", "--pool-name", given, usual, valid_name)?;
        let mut changes = vec![Change::CreatePool(name)];
        changes.extend(self.plan_administrator()?);
        let (quorum, address) = self.plan_quorum()?.unzip();
        changes.extend(quorum);
        Ok((changes, address))
    }

    fn plan_administrator(&self) -> Result<Option<Change>, Failure> {
        let (given, usual) = (self.options.admin.clone(), Proposed::Sure("admin".to_owned()));
        let name = self.dialog.ask("Name of the first administrator", "--admin", given, usual, valid_name)?;
        Ok((name != NONE).then_some(Change::AddAdministrator(name)))
    }

    fn plan_quorum(&self) -> Result<Option<(Change, IpAddr)>, Failure> {
        let name = valid_name(&self.options.quorum_name)?;
        let question = "Invitation of the quorum server (run ev-quorumd invite there)";
        self.dialog.ask(question, "--quorum", self.options.quorum.clone(), Proposed::Sure(NONE.to_owned()), |text| {
            if text == NONE {
                return Ok(None);
            }
            let address = quorum_address(text)?;
            Ok(Some((Change::AddQuorum { name: name.clone(), invitation: text.to_owned(), address }, address)))
        })
    }

    /// Adds the administrator and the quorum server if the pool of this host still lacks them.
    async fn complete_pool(&mut self) -> Result<(), Failure> {
        let pool = patiently(|| self.client.ask(ShowPool {})).await?;
        let count = |kind: MemberKind| pool.members.iter().filter(|member| member.kind == kind).count();
        let is_alone = count(MemberKind::Host) == 1;
        if (self.options.join && is_alone) || self.options.pool_name.as_ref().is_some_and(|name| *name != pool.name) {
            let command = if is_alone { "ev host-leave --end-pool" } else { "ev host-remove HOST" };
            let hint = format!("a host can be in one pool only. To leave this pool, run: {command}");
            return Err(Failure::local(format!("this host already belongs to pool {}", pool.name)).hint(hint));
        }
        if let Existing::Own(settings) = Existing::read() {
            settings.check_unchanged(self.options)?;
        }
        let mut changes = Vec::new();
        match patiently(|| self.client.ask(ListUsers {})).await?.as_slice() {
            [] if is_alone || self.options.admin.is_some() => changes.extend(self.plan_administrator()?),
            [only] if !only.has_password && only.invited_until.is_none_or(|end| end < jiff::Timestamp::now()) => {
                changes.push(Change::Invite(only.name.clone()));
            }
            _ => {}
        }
        if count(MemberKind::QuorumServer) == 0 && (is_alone || self.options.quorum.is_some()) {
            changes.extend(self.plan_quorum()?.map(|(change, _)| change));
        }
        self.apply(changes).await
    }

    /// Prints a token for the second host. Then waits for that host, because only its answers show the direct links.
    async fn expect_second_host(&mut self) -> Result<(), Failure> {
        if hosts(&self.client).await?.len() > 1 {
            return Ok(());
        }
        if self.summary.changed {
            let token = self.client.ask(CreateHostToken { token: JoinTokenRequest { valid_s: SECOND_HOST_S } }).await?;
            say("\nOn the second host, run: ev setup --join");
            say(&format!("It asks for this token, which works once, until {}:", output::time(token.expires)));
            say(&format!("  {}", token.token));
            self.summary.host_token = Some(token.token);
        }
        let can_find_links = self.options.private.is_empty() && networks::could_have_links()?;
        let usual_s = if self.dialog == Dialog::Person && can_find_links { SECOND_HOST_S } else { 0 };
        let limit = Duration::from_secs(self.options.wait.unwrap_or(usual_s));
        if limit.is_zero() {
            return Ok(());
        }
        if can_find_links {
            self.switch_on_unused().await?;
        }
        if self.summary.host_token.is_none() {
            say("On the second host, run: ev setup --join. If you need a new token for it, run here: ev host-token");
        }
        say(
            "\nWaiting for the second host, to find the direct links. You can press Ctrl+C, and run ev setup again later.",
        );
        if until(&self.client, limit, are_together).await? {
            say("The second host has joined.");
            return Ok(());
        }
        let message = format!("no second host has joined within {} s", limit.as_secs());
        let hint = Some("run ev setup --join on the second host, and then ev setup here".to_owned());
        Err(Failure::Local { code: crate::exit::TIMED_OUT, message, hint })
    }

    /// Looks for direct links if this member has no private link, or sets the links that the options name.
    async fn add_private_links(&mut self) -> Result<(), Failure> {
        let Existing::Own(old) = Existing::read() else { return Ok(()) };
        let all = hosts(&self.client).await?;
        let other = all.iter().find(|host| host.name != old.name).map(|host| host.api_address.ip());
        if self.options.private.is_empty() && (other.is_none() || !old.private_addresses.is_empty()) {
            return Ok(());
        }
        if networks::has_links(&old, &self.options.private)? {
            return Ok(());
        }
        let side = if all.first().is_some_and(|host| host.name == old.name) { Side::First } else { Side::Second };
        let survey = self.survey(old.management_address, other, side).await?;
        let new: Settings = old.clone().with_links(&self.choose_links(&survey, &old)?);
        if new == old {
            return Ok(());
        }
        let pool = patiently(|| self.client.ask(ShowPool {})).await?;
        if pool.vms > 0
            && pool.members.len() == 2
            && all.len() == 2
            && all.iter().any(|host| host.name == old.name && host.votes)
        {
            let hint = format!("first run: ev host-maintenance {} --wait", old.name);
            return Err(
                Failure::local("evd must restart, and VMs would pause because the pool has no third vote").hint(hint)
            );
        }
        self.apply(changes::for_settings(&new, &survey.interfaces)?).await?;
        // The summary names links that the pool has not learned in time.
        let is_known =
            |host: &HostView| host.name == new.name && host.addresses.len() == 1 + new.private_addresses.len();
        let is_ready = |all: &[HostView]| all.iter().any(is_known) && (all.len() == 1 || are_together(all));
        until(&self.client, POOL_TIMEOUT, is_ready).await.map(drop)
    }
}

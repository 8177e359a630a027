//! The text of `standby-list`.

use ev_api::site::{CopyState, SiteVmView, SitesView, SourceView, StandbySiteView, VmChoice, VmSitesView};
use jiff::Timestamp;

use crate::output::{bytes, facts, or_dash, table, word};

pub fn text(sites: &SitesView) -> String {
    let mut parts: Vec<String> =
        sites.standbys.iter().map(of_standby).chain(sites.sources.iter().map(of_source)).collect();
    if !sites.vms.is_empty() {
        parts.push(table(["VM", "FROM", "ON THIS SITE", "AGE", "LAST ROUND"], sites.vms.iter().map(of_vm)));
    }
    let is_own = |trouble: &&String| sites.sources.iter().all(|source| source.trouble.as_ref() != Some(trouble));
    parts.extend(
        sites.vms.iter().filter_map(|one| Some(format!("{}: {}", one.vm, one.trouble.as_ref().filter(is_own)?))),
    );
    if parts.is_empty() {
        return "This pool has no standby site, and keeps no copies. Begin with ev standby-token on the site that runs the VMs.".to_owned();
    }
    parts.join("\n\n")
}

fn span(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => format!("{} h", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

pub fn age(taken: Timestamp) -> String {
    span(Timestamp::now().duration_since(taken).as_secs().unsigned_abs())
}

fn state(state: CopyState) -> String {
    word(&state).replace('-', " ")
}

/// The lines of `vm-show`.
pub fn around(sites: &VmSitesView) -> Vec<(&'static str, String)> {
    let how = |of: CopyState, taken: Option<Timestamp>| {
        state(of) + &taken.map(|time| format!(", {} old", age(time))).unwrap_or_default()
    };
    let here = sites.here.iter().map(|here| {
        (
            if sites.is_copy() { "Copy" } else { "Sites" },
            format!("{}: see ev standby-list", how(here.state, here.taken)),
        )
    });
    here.chain(
        sites.copies.iter().map(|copy| ("Standby site", format!("{}: {}", copy.site, how(copy.state, copy.taken)))),
    )
    .collect()
}

fn of_choice(choice: &VmChoice) -> String {
    match &choice.label {
        Some(label) => format!("those with the label {label}"),
        None if choice.all => "all".to_owned(),
        None => choice.vms.join(", "),
    }
}

fn of_standby(site: &StandbySiteView) -> String {
    let every = site.every_s.map_or_else(|| "it has not used its token yet".to_owned(), span);
    let link =
        site.heard.map_or_else(|| "no request is known".to_owned(), |time| format!("last request {} ago", age(time)));
    let head = facts([
        ("Standby site", site.name.clone()),
        ("Link", link),
        ("VMs", of_choice(&site.choice)),
        ("Interval", every),
    ]);
    let rows =
        site.copies.iter().map(|copy| [copy.vm.clone(), state(copy.state), or_dash(copy.taken.map(age).as_deref())]);
    if site.copies.is_empty() { head } else { format!("{head}\n\n{}", table(["VM", "ON THAT SITE", "AGE"], rows)) }
}

fn of_source(source: &SourceView) -> String {
    let addresses: Vec<String> = source.addresses.iter().map(ToString::to_string).collect();
    let networks: Vec<String> = source.networks.iter().map(|(there, here)| format!("{there}={here}")).collect();
    let rows = [
        ("Copies from", format!("{} ({})", source.name, addresses.join(", "))),
        ("Link", source.trouble.clone().unwrap_or_else(|| "answers".to_owned())),
        ("VMs", of_choice(&source.choice)),
        ("Interval", span(source.every_s)),
        (
            "Limit",
            if source.limit_bytes_per_s == 0 {
                String::new()
            } else {
                format!("{}/s", bytes(source.limit_bytes_per_s))
            },
        ),
        ("Networks", networks.join(", ")),
        ("Keeps", source.keeps.clone()),
    ];
    facts(rows.into_iter().filter(|(_, value)| !value.is_empty()))
}

fn of_vm(one: &SiteVmView) -> [String; 5] {
    let last = one.last_round.map(|round| {
        let [changed, sent, read] = [round.changed_bytes, round.sent_bytes, round.read_bytes].map(bytes);
        format!("{changed} changed, {sent} sent, {read} read, {}", span(round.took_ms.div_ceil(1_000)))
    });
    let round = one.percent.map(|percent| format!("under way: {percent} %")).or(last);
    [
        one.vm.clone(),
        or_dash(one.source.as_deref()),
        state(one.state),
        or_dash(one.taken.map(age).as_deref()),
        or_dash(round.as_deref()),
    ]
}

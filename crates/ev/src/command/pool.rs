//! `pool-*`, `login`, `token-*`, `library-list`.

use std::net::IpAddr;

use ev_api::client::Client;
use ev_api::pool::{
    IsolationView, MemberKind, MemberView, PoolAlone, PoolCreate, SecondFactorFrom, SettingsView, TokenCreate,
};
use ev_api::routes::{
    ChangeSettings, ContinueAlone, CreatePool, CreateToken, ListLibrary, ListTokens, RenewKeys, RevokeToken, ShowPool,
    ShowSettings,
};

use super::confirm::confirm;
use crate::args::{Format, Global, SettingsArgs, Toggle, TokenArgs};
use crate::connect::{self, Remembered};
use crate::exit::Failure;
use crate::output::{self, facts, or_dash, table, word, yes_no};

pub async fn create(global: &Global, name: String) -> Result<(), Failure> {
    let created = connect::local(global).ask(CreatePool { pool: PoolCreate { name } }).await?;
    let remembered = Remembered::of_program(created.name.clone(), vec![created.address], created.token.clone());
    if let Err(failure) = connect::remember(&remembered) {
        eprintln!("ev: {failure}");
    }
    output::show(global.output, &created, |created| {
        format!(
            "Pool {} made; this host is its first member.\n\n\
             Administrator's token (shown only now, ends on {}): {}\n\n\
             Next: ev host-token, then ev host-join on the second host.",
            created.name,
            output::time(created.token_expires),
            created.token
        )
    })
}

pub async fn continue_alone(global: &Global, other_host_is_off: bool) -> Result<(), Failure> {
    let done = connect::local(global).ask(ContinueAlone { how: PoolAlone { other_host_is_off } }).await?;
    super::host::print_notes(&done);
    Ok(())
}

/// What people have to do when the pool has new keys. It is said before the change.
pub const AFTER_NEW_KEYS: &str = "The pool gets new keys, which ends all tokens and signs everybody out. Programs then need new tokens (ev token-create), and people new \
     invitations (ev user-invite). Browsers need the new certificate of the web authority (ev \
     certificate-authority). Delete the old one from them, because a host that has left knows its key. If a host was stolen, users must also change their \
     passwords and second factors.";

pub async fn renew_keys(client: &Client) -> Result<(), Failure> {
    eprintln!("{AFTER_NEW_KEYS}");
    let done = client.ask(RenewKeys {}).await?;
    super::host::print_notes(&done);
    Ok(())
}

pub async fn show(client: &Client, format: Format) -> Result<(), Failure> {
    let pool = client.ask(ShowPool {}).await?;
    output::show(format, &pool, |pool| {
        let mut text = facts([
            ("Pool", pool.name.clone()),
            ("UUID", pool.uuid.to_string()),
            ("Fingerprint", or_dash(Some(pool.fingerprint.as_str()).filter(|text| !text.is_empty()))),
            ("Master", or_dash(pool.master.as_deref())),
            ("Survives", pool.survives.clone()),
            ("Isolation address", pool.isolation.as_ref().map_or_else(|| "none".to_owned(), isolation)),
            ("If all hosts are silent", who_tells(&pool.members)),
            ("VMs", pool.vms.to_string()),
            ("Networks", pool.networks.iter().map(|network| network.name.as_str()).collect::<Vec<_>>().join(", ")),
        ]);
        text.push_str("\n\n");
        text.push_str(&table(
            ["ID", "MEMBER", "KIND", "ADDRESS", "VOTES", "REACHABLE"],
            pool.members.iter().map(|member| {
                let kind = match (member.kind, member.master) {
                    (MemberKind::Host, true) => "host, master",
                    (MemberKind::Host, false) => "host",
                    (MemberKind::QuorumServer, _) => "quorum server",
                };
                [
                    member.id.to_string(),
                    member.name.clone(),
                    kind.to_owned(),
                    member.address.to_string(),
                    yes_no(member.votes),
                    yes_no(member.reachable),
                ]
            }),
        ));
        if !pool.versions.is_empty() {
            text.push_str("\n\n");
            text.push_str(&super::upgrade::versions_table(&pool.versions));
        }
        if !pool.forecast.is_empty() {
            text.push_str("\n\n");
            let hosts = pool.members.iter().filter(|member| member.kind == MemberKind::Host).count();
            let all_lost = (hosts, pool.all_hosts_lost.as_slice());
            text.push_str(&super::forecast::forecast_table(&pool.forecast, &pool.network_forecast, all_lost));
        }
        if !pool.alerts.is_empty() {
            text.push_str("\n\n");
            text.push_str(&super::event::alert_table(&pool.alerts, false));
        }
        text
    })
}

pub async fn locate(global: &Global, member: String, address: IpAddr, port: Option<u16>) -> Result<(), Failure> {
    let request = ev_api::routes::LocateMember { member, at: ev_api::pool::MemberLocation { address, port } };
    super::host::print_notes(&connect::local(global).ask(request).await?);
    Ok(())
}

/// The address, and who reaches it.
fn isolation(view: &IsolationView) -> String {
    let IsolationView { address, used, hosts } = view;
    if !used {
        return format!("{address}, not used now: only two hosts without a quorum server decide by it");
    }
    let names = |reaches: bool| {
        let named = hosts.iter().filter(|host| host.reaches == reaches).map(|host| host.host.as_str());
        named.collect::<Vec<_>>().join(" and ")
    };
    match (names(true).as_str(), names(false).as_str()) {
        ("", "") => address.to_string(),
        (reached, "") => format!("{address}, which {reached} can reach"),
        (_, silent) => format!("{address}, which {silent} can't reach"),
    }
}

/// Who tells people when no host can.
fn who_tells(members: &[MemberView]) -> String {
    let servers: Vec<&MemberView> = members.iter().filter(|member| member.kind == MemberKind::QuorumServer).collect();
    let telling = servers.iter().filter(|server| server.tells > Some(0)).map(|server| server.name.as_str());
    let telling: Vec<&str> = telling.collect();
    match (servers.is_empty(), telling.is_empty()) {
        (true, _) => "nobody is told, as there is no quorum server".to_owned(),
        (false, true) => "nobody is told: run ev-quorumd notify-add on the quorum server".to_owned(),
        (false, false) => format!("{} tells people", telling.join(" and ")),
    }
}

/// `ev pool-set` prints this before it lets the console of another pool make changes.
const TRUST: &str = "People who sign in to this pool through the console of another pool can only look. Through the consoles that you name, they can also make \
     the changes that their roles allow. They cannot add users, tokens or machines there. The hosts of those pools see these sessions. Whoever controls one of these hosts can do the same. ev \
     audit-list shows which console each change came through.";

/// Names that replace the earlier ones, if any are given. `none` alone removes them.
pub fn replacing(names: Vec<String>) -> Option<Vec<String>> {
    match names.as_slice() {
        [] => None,
        [none] if none == "none" => Some(Vec::new()),
        _ => Some(names),
    }
}

/// `ev pool-set` prints this before it sets an isolation address.
const ISOLATION: &str = "If both hosts reach this address but not each other, both run the protected VMs, with different data. A person must then decide which \
     data is right. A quorum server on a third machine prevents this (ev quorum-add). Without one, choose a device through which the two hosts are \
     connected, such as their switch or gateway.";

async fn confirm_isolation(client: &Client, address: &str, yes: bool) -> Result<(), Failure> {
    eprintln!("{ISOLATION}");
    let name = if yes { String::new() } else { client.ask(ShowPool {}).await?.name };
    confirm(yes, &name, &format!("Let the hosts of {name} decide by {address}?"))
}

/// Shows the settings, having changed those that are given.
pub async fn set(client: &Client, format: Format, wanted: SettingsArgs) -> Result<(), Failure> {
    let isolation_address = wanted.isolation_address.map(|text| if text == "none" { String::new() } else { text });
    if let Some(address) = isolation_address.as_ref().filter(|address| !address.is_empty()) {
        confirm_isolation(client, address, wanted.yes).await?;
    }
    let change = SettingsView {
        scrub_interval_s: wanted.scrub_interval,
        deleted_kept_s: wanted.keep_deleted,
        copy_rate_limit_bytes: wanted.copy_rate,
        sync_at_once: wanted.sync_at_once,
        blackout_ms: wanted.blackout,
        storage_timeout_ms: wanted.storage_timeout,
        lease_ms: wanted.lease,
        detection_ms: wanted.detection,
        api_names: replacing(wanted.api_names),
        trusted_consoles: replacing(wanted.trusted_consoles),
        second_factor_from: wanted.second_factor.map(Into::into),
        memory_reserve: wanted.memory_reserve.map(|toggle| toggle == Toggle::On),
        isolation_address,
    };
    if change.trusted_consoles.as_ref().is_some_and(|names| !names.is_empty()) {
        eprintln!("{TRUST}");
    }
    let settings = if change == SettingsView::default() {
        client.ask(ShowSettings {}).await?
    } else {
        client.ask(ChangeSettings { change }).await?
    };
    output::show(format, &settings, |settings| {
        let rate = settings.copy_rate_limit_bytes.filter(|rate| *rate > 0);
        let interval = settings.scrub_interval_s.filter(|seconds| *seconds > 0);
        facts([
            ("Copies", rate.map_or("no limit".to_owned(), |rate| format!("at most {} a second", output::bytes(rate)))),
            (
                "Comparisons",
                interval.map_or("only on demand".to_owned(), |seconds| format!("every {}", duration(seconds))),
            ),
            ("Disks of deleted VMs", settings.deleted_kept_s.map_or("-".to_owned(), kept)),
            ("Blackouts", settings.blackout_ms.map_or("-".to_owned(), |ms| format!("at most about {ms} ms"))),
            ("Storage timeout", settings.storage_timeout_ms.map_or("-".to_owned(), |ms| format!("{ms} ms"))),
            ("Lease", settings.lease_ms.map_or("-".to_owned(), |ms| format!("{ms} ms"))),
            ("A silent host is dead after", settings.detection_ms.map_or("-".to_owned(), |ms| format!("{ms} ms"))),
            ("Other names of the API", settings.api_names.as_deref().map_or_else(|| "-".to_owned(), names)),
            ("Trusted consoles", settings.trusted_consoles.as_deref().map_or_else(|| "-".to_owned(), names)),
            ("Memory to standbys", settings.sync_at_once.map_or("-".to_owned(), |vms| format!("{vms} VMs at once"))),
            ("Memory reserve", settings.memory_reserve.map_or("-".to_owned(), yes_no)),
            ("Isolation address", or_dash(settings.isolation_address.as_deref().filter(|text| !text.is_empty()))),
            ("Second factor", settings.second_factor_from.map_or("-".to_owned(), required)),
        ])
    })
}

fn names(names: &[String]) -> String {
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}

fn required(from: SecondFactorFrom) -> String {
    let who = match from {
        SecondFactorFrom::Nobody => "nobody",
        SecondFactorFrom::Viewer => "all users",
        SecondFactorFrom::Operator => "operators and administrators",
        SecondFactorFrom::Administrator => "administrators",
    };
    format!("required from {who}")
}

fn kept(seconds: u64) -> String {
    if seconds == 0 { "removed at once".to_owned() } else { format!("kept for {}", duration(seconds)) }
}

fn duration(seconds: u64) -> String {
    let (count, unit) = match seconds {
        seconds if seconds.is_multiple_of(86_400) => (seconds / 86_400, "day"),
        seconds if seconds.is_multiple_of(3_600) => (seconds / 3_600, "hour"),
        seconds => (seconds, "second"),
    };
    format!("{count} {unit}{}", if count == 1 { "" } else { "s" })
}

pub async fn token_list(client: &Client, format: Format) -> Result<(), Failure> {
    let tokens = client.ask(ListTokens {}).await?;
    output::show(format, &tokens, |tokens| {
        table(
            ["ID", "NAME", "ROLE", "FOR", "WORKS FROM", "LAST USED", "ENDS", "YOURS"],
            tokens.iter().map(|token| {
                let name = Some(token.name.as_str()).filter(|name| !name.is_empty());
                let works_from = if token.from.is_empty() { "everywhere".to_owned() } else { token.from.join(", ") };
                let from = token.last_used_from.map_or_else(String::new, |from| format!(" from {from}"));
                let last_used = token.last_used.map_or_else(|| "-".to_owned(), |at| output::time(at) + &from);
                let object = token.vm.as_deref().map_or_else(|| "the pool".to_owned(), super::user::object);
                let ends = token.expires.map_or_else(|| "never".to_owned(), output::time);
                let (role, yours) = (word(&token.role), yes_no(token.yours));
                [token.id.clone(), or_dash(name), role, object, works_from, last_used, ends, yours]
            }),
        )
    })
}

pub async fn token_revoke(client: &Client, id: &str) -> Result<(), Failure> {
    let done = client.ask(RevokeToken { id: id.to_owned() }).await?;
    super::host::print_notes(&done);
    Ok(())
}

pub async fn token_create(client: &Client, format: Format, arguments: TokenArgs) -> Result<(), Failure> {
    let vm = arguments.object();
    let TokenArgs { name, role, valid, from, .. } = arguments;
    let token = TokenCreate { name, role: Some(role.into()), vm, valid_s: Some(valid), from };
    let created = client.ask(CreateToken { token }).await?;
    if format == Format::Table {
        eprintln!("The token is shown only now. It ends on {}.", output::time(created.expires));
    }
    output::show(format, &created, |created| created.token.clone())
}

pub async fn library_list(client: &Client, format: Format) -> Result<(), Failure> {
    let files = client.ask(ListLibrary {}).await?;
    output::show(format, &files, |files| {
        table(
            ["FILE", "SIZE", "BLAKE3"],
            files.iter().map(|file| [file.name.clone(), output::bytes(file.size_bytes), file.blake3.clone()]),
        )
    })
}

/// The word for a severity, as tables show it.
pub fn severity(value: ev_api::event::Severity) -> String {
    word(&value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pool_show_says_whether_a_quorum_server_tells_anybody_of_silent_hosts() {
        let member = |kind, tells| MemberView {
            id: 1,
            name: "third".to_owned(),
            kind,
            address: "192.0.2.3:7412".parse().expect("an address"),
            votes: true,
            master: false,
            reachable: true,
            tells,
        };
        let (host, server) = (MemberKind::Host, MemberKind::QuorumServer);
        assert!(who_tells(&[member(host, None)]).contains("there is no quorum server"));
        assert!(who_tells(&[member(server, Some(0))]).contains("run ev-quorumd notify-add"));
        assert_eq!(who_tells(&[member(host, None), member(server, Some(1))]), "third tells people");
    }
}

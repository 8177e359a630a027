//! Pools made, joined, left, with right and wrong tokens, over restarts.

use std::fs::Permissions;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::process::Command;

use ev_api::ErrorCode;
use ev_api::event::EventsSince;
use ev_api::forecast::NetworkKind;
use ev_api::host::{HostRemove, HostView};
use ev_api::network::{NetworkAdd, NetworkSettings};
use ev_api::pool::{PoolCreate, PoolView, TokenCreate, TokenView};
use ev_api::routes::{
    AddNetwork, CreatePool, CreateToken, CreateVm, ListEvents, ListHosts, ListNetworks, ListTokens, ListVms,
    RemoveHost, RemoveNetwork, RevokeToken, SetNetwork, ShowNetwork, ShowPool,
};
use ev_api::vm::{VmCreate, VmView};

use crate::harness::{Host, eventually, is_code, refusal, small_vm, while_heard};

#[tokio::test]
async fn two_hosts_make_a_pool_and_each_finds_the_master() {
    let (a, b) = (Host::start(1), Host::start(2));
    is_code(&refusal(a.local().ask(ShowPool {}).await), ErrorCode::Uninitialised, "ev pool-create");
    let created = a.create_pool().await;
    let joined = b.join(&a.token().await).await.unwrap();
    assert_eq!(joined.uuid, created.uuid);

    let hosts = eventually("both hosts hear each other", async || {
        let hosts: Vec<HostView> = b.local().ask(ListHosts {}).await.ok()?;
        let all_heard = hosts.len() == 2
            && hosts.iter().all(|host| !host.paths.is_empty() && host.paths.iter().all(|path| path.heard));
        all_heard.then_some(hosts)
    })
    .await;
    assert!(hosts[0].master && !hosts[1].master);
    let pool: PoolView = b.local().ask(ShowPool {}).await.unwrap();
    assert!(pool.survives.contains("quorum server"), "{}", pool.survives);
    eventually("the alert that there is no third vote", async || {
        let pool: PoolView = a.local().ask(ShowPool {}).await.unwrap();
        pool.alerts.iter().any(|alert| alert.message.contains("no quorum server")).then_some(())
    })
    .await;

    // An administrator elsewhere asks the host that is not master, and is sent on.
    let pool: PoolView = b.remote(&created.token).ask(ShowPool {}).await.unwrap();
    assert_eq!(pool.master.as_deref(), Some("host1"));
}

#[tokio::test]
async fn the_forecast_names_the_networks_that_can_fail_now() {
    let (a, b) = (Host::start(1), Host::start(2));
    a.create_pool().await;
    b.join(&a.token().await).await.unwrap();
    let host = Some("host1".to_owned());
    let new = VmCreate { disks: Vec::new(), host, start: true, ..small_vm("db01") };
    while_heard(async || a.local().ask(CreateVm { new: new.clone() }).await).await.unwrap();
    let networks = eventually("both hosts and the VM in the forecast", async || {
        let networks = a.local().ask(ShowPool {}).await.unwrap().network_forecast;
        (networks.len() == 3 && networks.iter().all(|one| one.unaffected == 1)).then_some(networks)
    })
    .await;
    assert!(networks.iter().all(|one| one.kind == NetworkKind::Management), "{networks:?}");
    let hosts = networks.iter().map(|one| one.host.as_deref());
    assert_eq!(hosts.collect::<Vec<_>>(), [None, Some("host1"), Some("host2")]);
}

#[tokio::test]
async fn tokens_work_once_and_for_their_pool_only() {
    let (a, b, c) = (Host::start(1), Host::start(2), Host::start(3));
    let created = a.create_pool().await;
    let token = a.token().await;
    b.join(&token).await.unwrap();

    is_code(&refusal(c.join(&token).await), ErrorCode::Unauthorized, "used already");
    let (head, tail) = token.split_at(token.find('@').unwrap() - 32);
    let unknown = format!("{head}{}{}", "0".repeat(32), &tail[32..]);
    is_code(&refusal(c.join(&unknown).await), ErrorCode::Unauthorized, "not known");
    let other_pool = token.replacen(&token[5..9], if &token[5..9] == "0000" { "1111" } else { "0000" }, 1);
    is_code(&refusal(c.join(&other_pool).await), ErrorCode::Refused, "nothing was sent");
    is_code(&refusal(c.join("rubbish").await), ErrorCode::Invalid, "not a join token");
    is_code(&refusal(c.join(&created.token).await), ErrorCode::Invalid, "not a join token");
    // What was refused left nothing behind.
    is_code(&refusal(c.local().ask(ShowPool {}).await), ErrorCode::Uninitialised, "belongs to no pool");
    let hosts: Vec<HostView> = a.local().ask(ListHosts {}).await.unwrap();
    assert_eq!(hosts.len(), 2);
    c.join(&a.token().await).await.unwrap();
}

#[tokio::test]
async fn a_host_serves_one_pool() {
    let (a, b) = (Host::start(1), Host::start(2));
    a.create_pool().await;
    b.create_pool().await;
    let second = a.local().ask(CreatePool { pool: PoolCreate { name: "another".into() } }).await;
    is_code(&refusal(second), ErrorCode::Refused, "already belongs to pool office");
    is_code(&refusal(b.join(&a.token().await).await), ErrorCode::Refused, "already belongs to pool office");
}

#[tokio::test]
async fn a_revoked_token_is_refused_at_once() {
    let a = Host::start(1);
    let created = a.create_pool().await;
    let name = || "backup script".to_owned();
    let made =
        a.local().ask(CreateToken { token: TokenCreate { name: name(), ..TokenCreate::default() } }).await.unwrap();
    let by_made = a.remote(&made.token);
    let tokens: Vec<TokenView> = by_made.ask(ListTokens {}).await.unwrap();
    let mut names: Vec<_> = tokens.iter().map(|token| (token.name.as_str(), token.yours)).collect();
    names.sort_unstable();
    assert_eq!(names, [("backup script", true), ("ev pool-create", false)]);
    assert!(tokens.iter().all(|token| token.created.is_some() && !made.token.contains(&token.id)), "{tokens:?}");
    let id = &tokens.iter().find(|token| token.yours).unwrap().id;
    for wrong in ["", "5", "000000000000"] {
        assert!(a.local().ask(RevokeToken { id: wrong.to_owned() }).await.is_err(), "{wrong:?}");
    }
    let by_token = a.remote(&created.token).ask(RevokeToken { id: id.clone() }).await;
    is_code(&refusal(by_token), ErrorCode::Forbidden, "a token is not enough for this");
    a.local().ask(RevokeToken { id: id.clone() }).await.unwrap();
    is_code(&refusal(by_made.ask(ShowPool {}).await), ErrorCode::Unauthorized, "revoked");
    a.remote(&created.token).ask(ShowPool {}).await.unwrap();
    let long =
        a.local().ask(CreateToken { token: TokenCreate { name: "x".repeat(64), ..TokenCreate::default() } }).await;
    is_code(&refusal(long), ErrorCode::Invalid, "63 bytes");
}

#[tokio::test]
async fn bad_names_make_no_pool_and_no_network() {
    let a = Host::start(1);
    for name in ["", "a b", "-a", &"x".repeat(64)] {
        let made = a.local().ask(CreatePool { pool: PoolCreate { name: name.to_owned() } }).await;
        is_code(&refusal(made), ErrorCode::Invalid, "name");
    }
    a.create_pool().await;
    for name in ["", "a b", "ร้านค้า", &"x".repeat(64)] {
        let made =
            a.local().ask(AddNetwork { network: NetworkAdd { name: name.to_owned(), ..NetworkAdd::default() } }).await;
        is_code(&refusal(made), ErrorCode::Invalid, "is no valid name");
    }
}

#[tokio::test]
async fn a_network_is_refused_whose_uplink_a_host_lacks_and_one_without_use_can_go() {
    let a = Host::start(1);
    a.create_pool().await;
    let add = |name: &str, uplink: Option<&str>| {
        let settings = NetworkSettings { uplink: uplink.map(str::to_owned), ..NetworkSettings::default() };
        AddNetwork { network: NetworkAdd { name: name.to_owned(), bridge: None, settings } }
    };
    let refused = refusal(a.local().ask(add("dmz", Some("no-such0"))).await);
    is_code(&refused, ErrorCode::Refused, "there is no network interface no-such0");
    assert_eq!(a.local().ask(ListNetworks {}).await.unwrap().len(), 1);

    let added = a.local().ask(add("dmz", None)).await.unwrap();
    assert_eq!(a.local().ask(ShowNetwork { network: "dmz".to_owned() }).await.unwrap().uuid, added.uuid);
    let settings = NetworkSettings { vlan: Some(5), ..NetworkSettings::default() };
    let set = a.local().ask(SetNetwork { network: "dmz".to_owned(), settings }).await;
    is_code(&refusal(set), ErrorCode::Invalid, "needs an uplink");
    a.local().ask(RemoveNetwork { network: "dmz".to_owned() }).await.unwrap();
    assert_eq!(a.local().ask(ListNetworks {}).await.unwrap().len(), 1);
}

ev_api::routes! {
    /// One of those that hosts ask each other.
    ShowStatus: Get "/v1/local/status" -> serde_json::Value, ServeHost, Pool, Asked;
}

#[tokio::test]
async fn only_administrators_are_answered_and_only_root_on_the_host_joins() {
    let a = Host::start(1);
    let created = a.create_pool().await;
    let wrong = format!("{}{}", &created.token[..created.token.len() - 32], "0".repeat(32));
    is_code(&refusal(a.remote(&wrong).ask(ShowPool {}).await), ErrorCode::Unauthorized, "not one of");
    let made = a.remote(&created.token).ask(CreatePool { pool: PoolCreate { name: "b".into() } }).await;
    is_code(&refusal(made), ErrorCode::Forbidden, "on the host itself");
    let status = a.remote(&created.token).ask(ShowStatus {}).await;
    is_code(&refusal(status), ErrorCode::Forbidden, "only hosts");
}

#[tokio::test]
async fn killed_daemons_come_back_into_their_pool() {
    let (mut a, mut b) = (Host::start(1), Host::start(2));
    let created = a.create_pool().await;
    b.join(&a.token().await).await.unwrap();
    a.kill();
    b.restart();
    a.restart();
    for host in [&a, &b] {
        let pool = eventually("the pool has a master again", async || {
            host.local().ask(ShowPool {}).await.ok().filter(|pool| pool.master.is_some())
        })
        .await;
        assert_eq!((pool.uuid, pool.members.len()), (created.uuid, 2));
    }
}

#[tokio::test]
async fn a_killed_pool_master_still_knows_each_change_that_it_has_confirmed() {
    let mut host = Host::start(1);
    host.create_pool().await;
    for count in 1..=3 {
        let new = VmCreate { disks: Vec::new(), ..small_vm(&format!("db{count}")) };
        host.local().ask(CreateVm { new }).await.unwrap();
        host.restart();
        host.finds_pool_master().await;
        assert_eq!(host.local().ask(ListVms {}).await.unwrap().len(), count);
    }
}

#[tokio::test]
async fn a_removed_host_forgets_the_pool_and_can_join_again() {
    let (a, b) = (Host::start(1), Host::start(2));
    a.create_pool().await;
    b.join(&a.token().await).await.unwrap();
    eventually("the hosts hear each other", async || {
        let hosts: Vec<HostView> = a.local().ask(ListHosts {}).await.unwrap();
        hosts.iter().all(|host| host.state == ev_api::host::HostState::Online).then_some(())
    })
    .await;
    is_code(
        &refusal(a.local().ask(RemoveHost { host: "nobody".to_owned(), how: HostRemove::default() }).await),
        ErrorCode::NotFound,
        "ev host-list",
    );
    is_code(
        &refusal(a.local().ask(RemoveHost { host: "host1".to_owned(), how: HostRemove::default() }).await),
        ErrorCode::Refused,
        "master",
    );
    while_heard(async || a.local().ask(RemoveHost { host: "host2".to_owned(), how: HostRemove::default() }).await)
        .await
        .unwrap();
    eventually("the removed host has forgotten the pool", async || {
        let answer = b.local().ask(ShowPool {}).await;
        (answer.is_err() && !b.state().join("pool").exists()).then_some(())
    })
    .await;
    b.join(&a.token().await).await.unwrap();
}

#[tokio::test]
async fn a_user_of_the_host_can_read_nothing_below_the_state_folder() {
    let mut host = Host::start(1);
    host.create_pool().await;
    let folder = host.state();
    let open = || Permissions::from_mode(0o755);
    // The test's own folder, and what an older version may have left.
    std::fs::set_permissions(folder.parent().unwrap(), open()).unwrap();
    std::fs::set_permissions(&folder, open()).unwrap();
    host.restart();
    assert_eq!(std::fs::metadata(&folder).unwrap().mode() & 0o7777, 0o700);
    let find = |arguments: &[&str], user: u32| {
        let output = Command::new("find").arg(&folder).args(arguments).uid(user).gid(user).current_dir("/").output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    const NOBODY: u32 = 65_534;
    assert_eq!(find(&["-mindepth", "1"], NOBODY), "");
    // Nothing depends on that one folder alone.
    let open = find(&["-type", "f", "-perm", "/077"], 0);
    assert!(find(&["-name", "raft.redb"], 0).contains("raft.redb") && open.is_empty(), "{open}");
}

#[tokio::test]
async fn the_log_of_an_availability_manager_does_not_fill_the_disk() {
    let host = Host::start(1);
    host.create_pool().await;
    let vm = VmCreate { disks: Vec::new(), host: Some(host.name.clone()), ..small_vm("db01") };
    let vm: VmView = host.local().ask(CreateVm { new: vm.clone() }).await.unwrap().vm;
    let log = host.state().join(format!("logs/{}.log", vm.uuid));
    eventually("the log", async || log.exists().then_some(())).await;
    std::fs::write(&log, "refused a connection\n".repeat(1_000_000)).unwrap();
    eventually("the log to be cut", async || (std::fs::metadata(&log).unwrap().len() < 1 << 20).then_some(())).await;
}

#[tokio::test]
async fn a_host_with_damaged_files_repairs_them_and_returns_to_its_pool() {
    let (a, mut b) = (Host::start(1), Host::start(2));
    a.create_pool().await;
    b.join(&a.token().await).await.unwrap();
    for (file, damage) in [("host.key", ""), ("host.pem", "rubbish"), ("member.json", "{"), ("raft.redb", "rubbish")] {
        b.kill();
        std::fs::write(b.state().join("pool").join(file), damage).unwrap();
        b.restart();
        eventually(&format!("the host to return without {file}"), async || {
            let pool = b.local().ask(ShowPool {}).await.ok()?;
            (pool.members.len() == 2 && pool.master.as_deref() == Some("host1")).then_some(())
        })
        .await;
        let aside = |number: u8| b.state().join("pool").join(format!("{file}.damaged-{number}"));
        let is_kept = (1..=2).any(|number| std::fs::read_to_string(aside(number)).is_ok_and(|text| text == damage));
        assert!(is_kept, "the damaged {file} is gone");
    }
    wait_for_event(&a, "copy of the pool's state was damaged").await;
}

async fn wait_for_event(host: &Host, text: &str) {
    eventually(text, async || {
        let events = host.local().ask(ListEvents { since: EventsSince::default() }).await.ok()?;
        events.iter().any(|event| event.message.contains(text)).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_host_that_needs_a_file_of_another_host_says_so_and_continues_when_it_has_it() {
    let mut host = Host::start(1);
    host.create_pool().await;
    let path = host.state().join("pool/authority.key");
    let key = std::fs::read_to_string(&path).unwrap();
    host.kill();
    std::fs::write(&path, "rubbish").unwrap();
    host.restart();
    let error = eventually("an answer that says what to do", async || {
        let error = refusal(host.local().ask(ShowPool {}).await);
        (error.error == ErrorCode::Internal).then_some(error)
    })
    .await;
    assert!(
        error.message.contains("authority.key") && error.message.contains("copy them from another host"),
        "{error}"
    );
    std::fs::write(&path, key).unwrap();
    eventually("the pool", async || host.local().ask(ShowPool {}).await.ok()).await;
}

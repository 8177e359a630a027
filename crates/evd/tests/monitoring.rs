//! Monitoring systems read metrics of the pool by token, and each event is in the host's journal once.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Stdio;

use ev_api::pool::{Role, TokenCreate};
use ev_api::routes::{CreateToken, CreateVm, ListAlerts};
use tokio::net::UnixDatagram;

use crate::harness::{Host, audit_with, eventually, patience, small_vm};

/// Asks as Prometheus does: with a token, and with the pool's authority as the only one that is trusted.
const ASK: &str = "
import ssl, sys, urllib.error, urllib.request
address, authority, token = sys.argv[1:]
request = urllib.request.Request(f'https://{address}:7411/metrics', headers={'authorization': f'Bearer {token}'})
try:
    answer = urllib.request.urlopen(request, context=ssl.create_default_context(cafile=authority), timeout=60)
    print(answer.headers['content-type'])
    print(answer.read().decode())
except urllib.error.HTTPError as error:
    print(error.code, error.read().decode())
";

async fn scrape(host: &Host, authority: &Path, token: &str) -> String {
    let mut command = tokio::process::Command::new("/usr/bin/python3");
    command.args(["-c", ASK, &host.address.to_string()]).arg(authority).arg(token).stdin(Stdio::null());
    let output = command.output().await.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test]
async fn prometheus_gets_metrics_of_what_its_token_may_see_from_each_host() {
    let (a, b) = (Host::start(1), Host::start(2));
    let folder = tempfile::tempdir().unwrap();
    let authority = folder.path().join("pool.pem");
    std::fs::write(&authority, a.create_pool().await.authority_certificate).unwrap();
    b.join(&a.token().await).await.unwrap();
    for name in ["db01", "web01"] {
        a.local().ask(CreateVm { new: small_vm(name) }).await.unwrap();
    }
    let token = async |vm: Option<&str>| {
        let token = TokenCreate {
            name: "monitoring".to_owned(),
            role: Some(Role::Viewer),
            vm: vm.map(str::to_owned),
            ..TokenCreate::default()
        };
        a.local().ask(CreateToken { token }).await.unwrap().token
    };
    let viewer = token(None).await;
    for (host, name) in [(&a, "host1"), (&b, "host2")] {
        let lines = [
            format!(r#"evenkeel_build_info{{pool="office",host="{name}",version=""#),
            r#"evenkeel_host_master{pool="office",host="host1"} 1"#.to_owned(),
            r#"evenkeel_alert_active{pool="office",alert="no-quorum-server",object="office",severity="warning"} 1"#
                .to_owned(),
            r#"evenkeel_vm_state{pool="office",vm="db01",state="off"} 1"#.to_owned(),
            r#"evenkeel_vm_state{pool="office",vm="web01",state="off"} 1"#.to_owned(),
        ];
        // The second host may not know the token yet, and the alert begins some time after the second host has joined.
        let text = eventually(&format!("these lines in the metrics: {lines:#?}"), async || {
            let text = scrape(host, &authority, &viewer).await;
            lines.iter().all(|line| text.contains(line)).then_some(text)
        })
        .await;
        assert!(text.starts_with("text/plain; version=0.0.4"), "{text}");
    }
    let of_one = scrape(&a, &authority, &token(Some("db01")).await).await;
    assert!(of_one.contains(r#"vm="db01""#) && !of_one.contains("web01"), "{of_one}");
    let stranger = scrape(&a, &authority, "nobody").await;
    assert!(stranger.starts_with("401") && !stranger.contains("evenkeel_"), "{stranger}");
}

/// Runs `evd` as systemd would, in a file system of its own where the folder of journald's socket is this one.
fn as_a_service(folder: &Path) -> std::path::PathBuf {
    let (program, evd) = (folder.join("evd"), env!("CARGO_BIN_EXE_evd"));
    let script = format!(
        "#!/bin/sh\n\
         exec unshare --mount --propagation slave sh -ec '\n\
         mount -t tmpfs none /run\n\
         mkdir /run/systemd\n\
         ln -s {} /run/systemd/journal\n\
         JOURNAL_STREAM=$(stat --dereference --format=%d:%i /proc/self/fd/2)\n\
         export JOURNAL_STREAM\n\
         exec {evd} \"$@\"' sh \"$@\"\n",
        folder.display()
    );
    std::fs::write(&program, script).unwrap();
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
    program
}

/// The fields of an entry in journald's own protocol: `NAME=value`, or a name alone, the length of the value in 8 bytes, and the value.
fn fields(mut entry: &[u8]) -> BTreeMap<String, String> {
    let mut fields = BTreeMap::new();
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    while !entry.is_empty() {
        let end = entry.iter().position(|byte| *byte == b'\n').unwrap();
        let (line, rest) = (&entry[..end], &entry[end + 1..]);
        entry = rest;
        if let Some(equals) = line.iter().position(|byte| *byte == b'=') {
            fields.insert(text(&line[..equals]), text(&line[equals + 1..]));
        } else {
            let (length, rest) = rest.split_at(8);
            let length = usize::try_from(u64::from_le_bytes(length.try_into().unwrap())).unwrap();
            fields.insert(text(line), text(&rest[..length]));
            entry = &rest[length + 1..];
        }
    }
    fields
}

/// Entries up to the one about this object with this kind of event.
async fn entries(journal: &UnixDatagram, kind: &str, object: &str) -> Vec<BTreeMap<String, String>> {
    let (mut all, mut buffer) = (Vec::new(), vec![0; 1 << 16]);
    let is_last = |entry: &BTreeMap<String, String>| {
        entry.get("EVENKEEL_EVENT").is_some_and(|of| of == kind) && entry["EVENKEEL_OBJECT"] == object
    };
    while !all.last().is_some_and(is_last) {
        let received = tokio::time::timeout(patience(), journal.recv(&mut buffer)).await;
        let length = received.unwrap_or_else(|_| panic!("no {kind} of {object} in {all:?}")).unwrap();
        all.extend(Some(fields(&buffer[..length])).filter(|entry| entry.contains_key("EVENKEEL_EVENT")));
    }
    all
}

#[tokio::test]
async fn each_event_is_in_the_journal_once_also_after_journald_was_away() {
    let folder = tempfile::tempdir().unwrap();
    let mut host = Host::start_as(1, &as_a_service(folder.path()), "");
    host.create_pool().await;
    host.local().ask(CreateVm { new: small_vm("db01") }).await.unwrap();
    eventually("an attempt", async || host.log().contains("events wait for the journal").then_some(())).await;

    let journal = UnixDatagram::bind(folder.path().join("socket")).unwrap();
    let mut all = entries(&journal, "vm-created", "db01").await;
    assert_eq!(all[0]["EVENKEEL_EVENT"], "pool-created", "{all:?}");
    let created = all.last().unwrap();
    assert_eq!(created["MESSAGE"], "db01: created on host1");
    assert_eq!((&*created["PRIORITY"], &*created["EVENKEEL_BY"]), ("6", "root on host1"));
    assert_eq!((&*created["EVENKEEL_POOL"], &*created["SYSLOG_IDENTIFIER"]), ("office", "evenkeel"));
    assert_eq!(created["MESSAGE_ID"].len(), 32);

    let number = |entry: &BTreeMap<String, String>| entry["EVENKEEL_NUMBER"].parse::<u64>().unwrap();
    let last = number(all.last().unwrap());
    eventually("a note of what was written", async || {
        let text = std::fs::read_to_string(host.state().join("journal")).ok()?;
        text.trim().rsplit(' ').next()?.parse::<u64>().ok().filter(|next| *next > last)
    })
    .await;
    host.restart();
    host.finds_pool_master().await;
    host.local().ask(CreateVm { new: small_vm("web01") }).await.unwrap();
    all.extend(entries(&journal, "vm-created", "web01").await);
    let numbers: Vec<u64> = all.iter().map(number).collect();
    assert!(numbers.windows(2).all(|pair| pair[0] + 1 == pair[1]), "one is missing or there twice: {numbers:?}");
}

#[tokio::test]
async fn records_of_the_audit_trail_are_in_the_journal_with_named_fields() {
    let folder = tempfile::tempdir().unwrap();
    let journal = UnixDatagram::bind(folder.path().join("socket")).unwrap();
    let host = Host::start_as(1, &as_a_service(folder.path()), "");
    host.create_pool().await;
    host.local().ask(CreateVm { new: small_vm("db01") }).await.unwrap();
    let mut buffer = vec![0; 1 << 16];
    let record = loop {
        let length = tokio::time::timeout(patience(), journal.recv(&mut buffer)).await.expect("a record").unwrap();
        let entry = fields(&buffer[..length]);
        if entry.get("EVENKEEL_ACTION").is_some_and(|action| action == "CreateVm") {
            break entry;
        }
    };
    assert_eq!((&*record["EVENKEEL_BY"], &*record["EVENKEEL_OUTCOME"]), ("root on host1", "done"));
    let trail = audit_with(&host, |record| record.action == "CreateVm").await;
    let written = trail.iter().find(|record| record.action == "CreateVm").unwrap();
    assert_eq!(record["EVENKEEL_AUDIT"], written.number.to_string());
}

#[tokio::test]
async fn an_audit_trail_that_cannot_be_written_is_an_alert_and_stops_no_request() {
    let mut host = Host::start(1);
    host.kill();
    let folder = host.state().join("audit");
    let _ = std::fs::remove_dir_all(&folder);
    std::fs::write(&folder, "a file in the place of the folder").unwrap();
    host.restart();
    host.create_pool().await;
    let has_alert = async || {
        let alerts = host.local().ask(ListAlerts {}).await.ok()?;
        Some(alerts.iter().any(|alert| alert.object == "host1" && alert.message.contains("audit trail")))
    };
    eventually("the alert", async || has_alert().await?.then_some(())).await;
    std::fs::remove_file(&folder).unwrap();
    eventually("the end of the alert", async || (!has_alert().await?).then_some(())).await;
    audit_with(&host, |record| record.action == "CreatePool").await;
}

//! Management systems are told by SNMP, and ask: with the programs of net-snmp, in versions 2c and 3.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use ev_api::ErrorCode;
use ev_api::receiver::{ReceiverSet, Snmp, SnmpReaderSet, SnmpVersion, Way};
use ev_api::routes::{CreateVm, ListHosts, RemoveSnmpReader, SetReceiver, SetSnmpReader, TestReceiver};
use tempfile::TempDir;

use crate::harness::{Host, eventually, is_code, refusal, server_address, small_vm};

const SECRET: &str = "correct horse battery";

/// Where `cargo xtask setup` unpacks net-snmp.
fn net_snmp() -> PathBuf {
    let target = Path::new(env!("CARGO_BIN_EXE_evd")).ancestors().nth(2).unwrap();
    let folder = target.join("net-snmp");
    assert!(folder.exists(), "{} is missing: run cargo xtask setup", folder.display());
    folder
}

/// A program that knows our MIB.
fn program(name: &str) -> Command {
    let (net_snmp, ours) = (net_snmp(), Path::new(env!("CARGO_MANIFEST_DIR")).join("../ev-snmp/mib"));
    let root = net_snmp.join("root/usr");
    let paths = [root.join("bin").join(name), root.join("sbin").join(name)];
    // Otherwise the first program says that it has made these folders.
    let kept = net_snmp.join("kept");
    std::fs::create_dir_all(kept.join("cert_indexes")).unwrap();
    let mut command = Command::new(paths.iter().find(|path| path.exists()).expect(name));
    command
        .env("LD_LIBRARY_PATH", root.join("lib/x86_64-linux-gnu"))
        .env("MIBDIRS", format!("{}:{}", net_snmp.join("mibs").display(), ours.display()))
        .env("MIBS", "SNMPv2-MIB:EVENKEEL-MIB")
        // Else it keeps files in the home folder, and reads those that are there.
        .env("SNMP_PERSISTENT_DIR", &kept)
        .env("SNMPCONFPATH", &kept)
        .stdin(Stdio::null());
    command
}

/// Runs a program. Returns its output, or its error output if it failed.
fn output(command: &mut Command) -> Result<String, String> {
    let output = command.output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

/// Prints each notification into a file.
struct TrapReceiver {
    daemon: Child,
    folder: TempDir,
}

const TRAP_PORT: u16 = 1162;

impl TrapReceiver {
    /// `engine` is that of the host whose traps of SNMP 3 it is to understand.
    async fn start(engine: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let user = format!("monitor SHA-256 \"{SECRET}\" AES \"{SECRET}\"");
        let config = format!(
            "authCommunity log house\nauthUser log monitor priv\ncreateUser {user}\ncreateUser -e {engine} {user}\n"
        );
        std::fs::write(folder.path().join("snmptrapd.conf"), config).unwrap();
        let log = std::fs::File::create(folder.path().join("log")).unwrap();
        let mut command = program("snmptrapd");
        command.env("SNMP_PERSISTENT_DIR", folder.path()).args(["-f", "-Lo", "-C", "-n", "-c"]);
        command.arg(folder.path().join("snmptrapd.conf")).arg(format!("udp:{}:{TRAP_PORT}", server_address()));
        let daemon = command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap();
        let receiver = Self { daemon, folder };
        eventually("the receiver", async || receiver.log().contains("NET-SNMP version").then_some(())).await;
        receiver
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("log")).unwrap()
    }

    async fn line(&self, parts: &[&str]) -> String {
        let line = || Some(self.log().lines().find(|line| parts.iter().all(|part| line.contains(part)))?.to_owned());
        eventually(&parts.join(" and "), async || line()).await
    }

    fn receiver(name: &str, user: Option<&str>, confirmed: bool) -> SetReceiver {
        let (host, user_name) = (server_address().to_string(), user.map(str::to_owned));
        let way = Way::Snmp(Snmp { host, port: TRAP_PORT, user: user_name, confirmed });
        let password = Some(if user.is_some() { SECRET } else { "house" }.to_owned());
        SetReceiver { name: name.to_owned(), how: ReceiverSet { way, password, least: None } }
    }
}

impl Drop for TrapReceiver {
    fn drop(&mut self) {
        let _ = self.daemon.kill();
        let _ = self.daemon.wait();
    }
}

#[test]
fn the_mib_is_read_without_a_warning() {
    let mut command = program("snmptranslate");
    let all = command.args(["-Pew", "-Tp", "EVENKEEL-MIB::evenkeel"]).output().unwrap();
    // Notes about the base modules, which net-snmp makes each time.
    let complaints = String::from_utf8(all.stderr).unwrap();
    assert!(complaints.lines().all(|line| line.ends_with("parsed and ignored).")), "{complaints}");
    let tree = String::from_utf8(all.stdout).unwrap();
    for part in ["evVmTable(8)", "evVmHealth(4)", "evHostDown(100)", "Values: good(1), degraded(2), down(3)"] {
        assert!(tree.contains(part), "{part} is not in\n{tree}");
    }
}

#[tokio::test]
async fn traps_and_informs_arrive_in_both_versions() {
    let host = Host::start(1);
    host.create_pool().await;
    let receiver = TrapReceiver::start(&host.local().ask(ListHosts {}).await.unwrap()[0].snmp_engine).await;
    for (name, user, confirmed) in [
        ("trap-2c", None, false),
        ("inform-2c", None, true),
        ("trap-3", Some("monitor"), false),
        ("inform-3", Some("monitor"), true),
    ] {
        host.local().ask(TrapReceiver::receiver(name, user, confirmed)).await.unwrap();
        let tested = host.local().ask(TestReceiver { name: name.to_owned() }).await.unwrap();
        assert!(tested[0].arrived, "{name}: {tested:?}\n{}", receiver.log());
    }
    eventually("all four", async || (receiver.log().matches("EVENKEEL-MIB::evTest").count() == 4).then_some(())).await;
    let line = receiver.line(&["evTest", "root on host1"]).await;
    for part in ["EVENKEEL-MIB::evEventSeverity.0 = INTEGER: info(1)", "evEventObject.0 = STRING: office"] {
        assert!(line.contains(part), "{part} is not in {line}");
    }
}

#[tokio::test]
async fn each_event_is_a_notification_and_a_test_says_that_the_user_is_unknown() {
    let host = Host::start(1);
    host.create_pool().await;
    let receiver = TrapReceiver::start("0x8000000001").await;
    let mut all = TrapReceiver::receiver("monitor", None, true);
    all.how.least = Some(ev_api::event::Severity::Info);
    host.local().ask(all).await.unwrap();
    host.local().ask(CreateVm { new: small_vm("db01") }).await.unwrap();
    let line = receiver.line(&["evVmCreated", "db01"]).await;
    assert!(line.contains("evEventText.0 = STRING: created on host1") && line.contains("evEventNumber.0"), "{line}");

    let wrong = SetReceiver { name: "away".to_owned(), ..TrapReceiver::receiver("", Some("nobody"), true) };
    host.local().ask(wrong).await.unwrap();
    let tested = host.local().ask(TestReceiver { name: "away".to_owned() }).await.unwrap();
    assert!(!tested[0].arrived && tested[0].answer.contains("does it know the community or user?"), "{tested:?}");
}

/// Asks a host as somebody. An agent does not answer those who may not ask.
fn ask(how: &str, host: &Host, who: &[&str], object: &str) -> Result<String, String> {
    output(program(how).args(["-r", "1", "-t", "1"]).args(who).arg(host.address.to_string()).arg(object))
}

#[tokio::test]
async fn hosts_answer_those_who_may_ask() {
    let host = Host::start(1);
    host.create_pool().await;
    host.local().ask(CreateVm { new: small_vm("db01") }).await.unwrap();
    let may_ask = async |name: &str, version, password: &str| {
        let how = SnmpReaderSet { version, password: password.to_owned() };
        host.local().ask(SetSnmpReader { name: name.to_owned(), how }).await
    };
    is_code(&refusal(may_ask("monitor", SnmpVersion::V3, "short").await), ErrorCode::Invalid, "at least 8");
    may_ask("monitor", SnmpVersion::V3, SECRET).await.unwrap();
    may_ask("nagios", SnmpVersion::V2c, "house").await.unwrap();

    let of_user = ["-v3", "-u", "monitor", "-l", "authPriv", "-a", "SHA-256", "-A", SECRET, "-x", "AES", "-X", SECRET];
    let of_community = ["-v2c", "-c", "house"];
    let answer =
        eventually("an answer", async || ask("snmpwalk", &host, &of_user, "EVENKEEL-MIB::evenkeel").ok()).await;
    for part in [
        "evPoolName.0 = STRING: office",
        "evHostState.\"host1\" = INTEGER: online(1)",
        "evHostIsMaster.\"host1\" = INTEGER: true(1)",
        "evVmPower.\"db01\" = INTEGER: off(1)",
        "evVmHealth.\"db01\" = INTEGER: ",
    ] {
        assert!(answer.contains(part), "{part} is not in\n{answer}");
    }
    assert!(!answer.contains("Wrong Type"), "{answer}");
    let name = async || ask("snmpget", &host, &of_community, "SNMPv2-MIB::sysName.0").ok();
    let name = eventually("an answer", name).await;
    assert!(name.contains("host1"), "{name}");

    let without_proof = ["-v3", "-u", "monitor", "-l", "noAuthNoPriv"];
    for who in [&without_proof[..], &["-v2c", "-c", "public"], &["-v2c", "-c", "monitor"]] {
        let refused = ask("snmpget", &host, who, "EVENKEEL-MIB::evPoolName.0");
        assert!(!refused.as_ref().is_ok_and(|text| text.contains("office")), "{who:?}: {refused:?}");
    }
    host.local().ask(RemoveSnmpReader { name: "nagios".to_owned() }).await.unwrap();
    let is_refused = async || ask("snmpget", &host, &of_community, "SNMPv2-MIB::sysName.0").err();
    eventually("an end of the community's rights", is_refused).await;
    assert!(host.local().ask(ListHosts {}).await.unwrap()[0].troubles.iter().all(|trouble| !trouble.contains("SNMP")));
}

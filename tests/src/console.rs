//! Runs the scripts of `console/e2e`, which use the console in Chromium as people do.

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::time::Duration;

use ev_api::user::UserInvited;
use ev_lab::PowerState;

use crate::guests::programs;
use crate::lab::TestLab;
use crate::pool::Pool;
use crate::wait::eventually;

/// Before a command of `ev-lab` that a script asks for.
const REQUEST: &str = "lab: ";

/// Runs a script on one of the lab's machines, as a new administrator of that name. It gets the console's address, the secret of the invitation, and
/// `argument`.
///
/// # Panics
/// If the script fails.
pub fn use_console(lab: &TestLab, machine: &str, pool: Pool<'_>, user: &str, script: &str, argument: &str) {
    // Some scenarios have killed h1 before the person comes.
    let host = if matches!(lab.power("h1"), Ok(PowerState::On)) { "h1" } else { "h2" };
    let invited: UserInvited = pool.json(host, &["user-add", user, "--role", "administrator"]);
    use_console_as(lab, machine, invited, script, argument);
}

/// Does the same for a person who has this invitation.
///
/// # Panics
/// The script fails.
pub fn use_console_as(lab: &TestLab, machine: &str, invited: UserInvited, script: &str, argument: &str) {
    let link = invited.link.expect("a host of this version knows the console's address");
    let (address, secret) = link.split_once("/#/invitation/").expect("the console's page for invitations");
    wait_for_addresses(lab, machine);
    let mut node = lab.command(machine, "node").expect("the machine is switched on");
    node.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../console/e2e"));
    node.args([script, address, secret, argument]);
    let mut node = node.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("Node is installed");
    let mut answers = node.stdin.take().expect("it is piped");
    for line in BufReader::new(node.stdout.take().expect("it is piped")).lines() {
        let line = line.expect("the script writes text");
        println!("{line}");
        if let Some(words) = line.strip_prefix(REQUEST) {
            let mut command = Command::new(programs().join("ev-lab"));
            command.args(["--name", &lab.plan().name.to_string()]).args(words.split(' '));
            let output = command.stderr(Stdio::inherit()).output().expect("ev-lab starts");
            assert!(output.status.success(), "ev-lab {words}");
            let printed = serde_json::json!(String::from_utf8_lossy(&output.stdout));
            writeln!(answers, "{printed}").expect("the script waits for it");
        }
    }
    assert!(node.wait().expect("it has ended").success(), "the script has failed");
}

/// Linux confirms the IPv6 address of a new interface after one or two seconds. Chromium then ends all its requests with
/// `ERR_NETWORK_CHANGED`, also those to IPv4 addresses.
fn wait_for_addresses(lab: &TestLab, machine: &str) {
    eventually("Linux to confirm the machine's addresses", Duration::from_secs(10), || {
        let mut ip = lab.command(machine, "ip").expect("the machine is switched on");
        let listed = ip.args(["-oneline", "address", "show", "up"]).output().expect("ip is installed");
        assert!(listed.status.success(), "{listed:?}");
        let listed = String::from_utf8_lossy(&listed.stdout);
        listed.lines().find(|line| line.contains("tentative")).map_or(Ok(()), |line| Err(line.to_owned()))
    });
}

//! Prepares `ssh` for an SFTP target. restic 0.14 passes no options to `ssh`, so it gets a script of that name.
//!
//! root's configuration of `ssh` applies. root's keys and known hosts are in the jail only if the target has none of its own.

use std::fs;
use std::path::{Path, PathBuf};

use ev_backup::location::Location;
use ev_backup::order::{Cause, Target};

use super::given;
use crate::failure::{Result, fail};
use crate::restic::jail::Plan;
use crate::restic::{quote, tool};
use crate::watchdog;

const PROGRAM: &str = "/usr/bin/ssh";
/// Starts a program that Linux kills when its parent ends.
const WITH_PARENT: &str = "setpriv --pdeathsig=KILL";
/// Whatever the configuration says, the server must be known, and gets no way into this host.
const OPTIONS: &str = "-oBatchMode=yes -oStrictHostKeyChecking=yes -oUpdateHostKeys=no -oControlPath=none \
                       -oForwardAgent=no -oForwardX11=no -oClearAllForwardings=yes -oPermitLocalCommand=no";

pub fn prepare(target: &Target, location: &Location, plan: &mut Plan) -> Result<()> {
    let mut options = OPTIONS.to_owned();
    if let Some(key) = given(&target.secret) {
        options += &format!(" -oIdentitiesOnly=yes -i {}", plan.give("key", key)?);
    }
    if let Some(trust) = given(&target.trust) {
        options += &format!(" -oUserKnownHostsFile={} -oGlobalKnownHostsFile=/dev/null", plan.give("trust", trust)?);
    }
    // restic 0.18 can end before it has passed on the last message of ssh, so a failure reaches restic a little later.
    let run = format!("{WITH_PARENT} {PROGRAM} {options} \"$@\" || {{ sleep 0.5; exit 255; }}");
    plan.give("ssh", &format!("#!/bin/sh\nexec {WITH_PARENT} sh -c '{run}' ssh \"$@\""))?;
    // With -G, ssh connects to nothing. It prints its settings, and with -v the names of their files.
    let mut ssh = watchdog::command(PROGRAM);
    ssh.args(["-G", "-v"]).args(location.port().map(|port| format!("-p{port}")));
    let said = tool::run(ssh.args(location.user().map(|user| format!("-l{user}"))).args(["--", location.host()]))?;
    if !said.is_success {
        let messages: Vec<_> = said.messages.lines().filter(|line| !line.starts_with("debug1: ")).collect();
        return fail(Cause::Other, format!("could not read the settings of ssh: {}", quote(&messages.join("\n"))));
    }
    let files = needed_files(target, &String::from_utf8_lossy(&said.output), &said.messages, &home());
    files.iter().try_for_each(|path| plan.show(path))
}

/// `ssh` ignores the variable `HOME`.
fn home() -> PathBuf {
    let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let root = users.lines().map(|line| line.split(':').collect::<Vec<_>>()).find(|user| user.get(2) == Some(&"0"));
    root.and_then(|user| user.get(5).map(PathBuf::from)).unwrap_or("/".into())
}

/// `settings` and `messages` are what `ssh -G -v` has printed. A folder comes before the files in it.
fn needed_files(target: &Target, settings: &str, messages: &str, home: &Path) -> Vec<PathBuf> {
    let values =
        |name: &'static str| settings.lines().filter_map(move |line| line.strip_prefix(name)?.strip_prefix(' '));
    // The `ssh` that reaches a jump host does not get the target's key and known hosts.
    let has_proxy = values("proxyjump").chain(values("proxycommand")).next().is_some();
    let mut names = Vec::new();
    if has_proxy || given(&target.secret).is_none() {
        names.push("~/.ssh".to_owned());
        let keys = values("identityfile").flat_map(|key| ["", ".pub", "-cert.pub"].map(|end| format!("{key}{end}")));
        names.extend(keys.chain(values("certificatefile").map(str::to_owned)));
    }
    if has_proxy || given(&target.trust).is_none() {
        let lists = values("userknownhostsfile").chain(values("globalknownhostsfile"));
        names.extend(lists.flat_map(str::split_whitespace).map(str::to_owned));
    }
    names.extend(values("revokedhostkeys").map(str::to_owned));
    let read = messages.lines().filter_map(|line| line.strip_prefix("debug1: Reading configuration data "));
    names.extend(read.map(|name| name.trim_end().to_owned()));
    let paths = names.iter().map(|name| name.strip_prefix("~/").map_or(name.into(), |rest| home.join(rest)));
    paths.filter(|path: &PathBuf| path.is_absolute()).collect()
}

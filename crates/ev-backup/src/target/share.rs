//! Mounts an NFS or SMB share for one work. Only this program and its children see the mount, and it ends with them.
//!
//! This file is allowed to have unsafe code, because no safe function makes a system call in a child.

use std::fs;
use std::path::{Path, PathBuf};

use ev_backup::location::{Kind, Location};
use ev_backup::order::{Cause, Failure, Target};

use super::given;
use crate::failure::{Context, Result, fail};
use crate::kernel::{self, c_path};
use crate::restic::{quote, tool};
use crate::watchdog;

/// `soft`: a request fails after about 90 s without an answer. `retry=0`: the mount is tried once.
/// `nolock`: restic's locks are plain files, so no `rpc.statd` is needed. `lookupcache`: new files of the other host are seen at once.
const NFS_OPTIONS: &str = "soft,timeo=300,retrans=2,retry=0,nolock,lookupcache=positive,nosharecache";
/// `echo_interval`: the connection fails after about 90 s without an answer. `nosharesock`: no other mount uses it.
/// `nodfs`: the server can't send this host and its password to another server.
const SMB_OPTIONS: &str = "soft,echo_interval=30,nosharesock,nohandlecache,nodfs,file_mode=0600,dir_mode=0700";
/// The file with the user and the password of SMB. It is beside the mount point, until the helper has ended.
const CREDENTIALS: &str = "credentials";

/// Why a mount helper has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Refusal {
    NotAdmitted,
    NoSuchShare,
    NoAnswer,
    NoConnection,
    NoKernelSupport,
    Unknown,
}

/// Phrases of `mount.nfs` and `mount.cifs`, in small letters. Most come from `strerror`.
const PHRASES: [(Refusal, &[&str]); 5] = [
    (Refusal::NoKernelSupport, &["no such device\n", "not supported by the system"]),
    (Refusal::NotAdmitted, &["access denied", "permission denied", "not permitted", "key has "]),
    (Refusal::NoSuchShare, &["no such file", "no such device or address", "not a directory"]),
    (Refusal::NoAnswer, &["timed out", "host is down", "temporarily unavailable", "input/output error"]),
    (Refusal::NoConnection, &["resolve", "refused", "unreachable", "no route", "in progress", "could not connect"]),
];

/// Returns the path of the repository's folder, which need not exist. `hidden` is a folder in memory.
pub fn mount(target: &Target, location: &Location, hidden: &Path) -> Result<PathBuf> {
    let place = hidden.join("share");
    fs::create_dir(&place).context("make a folder in memory")?;
    let below = match location.kind() {
        Kind::Nfs => mount_nfs(location, &place)?,
        _ => mount_smb(target, location, &place)?,
    };
    let mount = c_path(&place).context("name the mount")?;
    // SAFETY: `restrict` only makes a system call.
    unsafe { kernel::in_child(move || kernel::restrict(&mount, kernel::OF_STRANGER)) }
        .or_else(|error| fail(Cause::Unreachable, format!("could not use the mount of {location}: {error}")))?;
    Ok(place.join(below))
}

/// The location does not say where the export ends. So this mounts the longest part of the path that the server has.
/// Returns the rest.
fn mount_nfs(location: &Location, place: &Path) -> Result<PathBuf> {
    let helper = Helper::find("mount.nfs", "nfs-common", location)?;
    let (path, host) = (Path::new(location.path()), location.host());
    let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    let mut first = None;
    for export in path.ancestors() {
        let below = path.strip_prefix(export).expect("it is an ancestor");
        match helper.mount(&format!("{host}:{}", export.display()), place, NFS_OPTIONS)? {
            // Above its exports, a server of NFS 4 shows read-only folders to everybody.
            None if first.is_some() && !tool::run(watchdog::command("test").arg("-w").arg(place))?.is_success => break,
            None => return Ok(below.to_owned()),
            Some((Refusal::NotAdmitted | Refusal::NoSuchShare, said)) => drop(first.get_or_insert(said)),
            Some((refusal, said)) => return Err(failure(location, refusal, &said)),
        }
    }
    Err(failure(location, Refusal::NoSuchShare, &first.unwrap_or_default()))
}

/// Returns the path below the share.
fn mount_smb(target: &Target, location: &Location, place: &Path) -> Result<PathBuf> {
    let file = &place.with_file_name(CREDENTIALS);
    let helper = Helper::find("mount.cifs", "cifs-utils", location)?;
    let (share, below) = location.path().split_once('/').unwrap_or((location.path(), ""));
    let account = match given(&target.user).or(location.user()) {
        Some(user) => {
            fs::write(file, credentials(user, given(&target.secret))?).context("write a file in memory")?;
            // The helper runs in the mount point. A comma in the file's full path would end the option.
            format!("credentials=../{CREDENTIALS}")
        }
        None if given(&target.secret).is_some() => return fail(Cause::Other, "a password for SMB needs a user"),
        None => "guest".to_owned(),
    };
    let refused = helper.mount(&format!("//{}/{share}", location.host()), place, &format!("{SMB_OPTIONS},{account}"));
    let _ = fs::remove_file(file);
    refused?.map_or(Ok(below.into()), |(refusal, said)| Err(failure(location, refusal, &said)))
}

/// The text of the file that `mount.cifs` reads. `user` can be `DOMAIN\USER`.
fn credentials(user: &str, password: Option<&str>) -> Result<String> {
    let password = password.unwrap_or_default();
    if user.contains(char::is_control) || user.contains(',') || password.contains(['\n', '\r', '\0']) {
        return fail(
            Cause::Other,
            "the user and the password for SMB must each be one line, and the user has no comma",
        );
    }
    Ok(match user.split_once(['\\', '/']) {
        Some((domain, user)) => format!("username={user}\npassword={password}\ndomain={domain}\n"),
        None => format!("username={user}\npassword={password}\n"),
    })
}

struct Helper {
    program: String,
    port: Option<u16>,
}

impl Helper {
    fn find(name: &str, package: &str, location: &Location) -> Result<Self> {
        match tool::find(name) {
            Some(program) => Ok(Self { program: program.display().to_string(), port: location.port() }),
            None => fail(Cause::Other, format!("{location} needs {name}. Run `apt install {package}` on each host")),
        }
    }

    /// `None`: the share is mounted. Otherwise returns the reason, and the helper's own words.
    fn mount(&self, share: &str, place: &Path, options: &str) -> Result<Option<(Refusal, String)>> {
        let port = self.port.map(|port| format!(",port={port}")).unwrap_or_default();
        let mut command = watchdog::command(&self.program);
        command.arg(share).arg(place).args(["-n", "-o", &format!("{options}{port}")]);
        let ended = tool::run(command.current_dir(place))?;
        let lines: Vec<_> = ended.messages.lines().filter(|line| !line.starts_with("Refer to ")).collect();
        let said = lines.join("\n");
        Ok((!ended.is_success).then(|| (refusal_of(&said.replace(share, "")), quote(&said))))
    }
}

fn refusal_of(messages: &str) -> Refusal {
    let messages = messages.to_lowercase() + "\n";
    let found = PHRASES.iter().find(|(_, phrases)| phrases.iter().any(|phrase| messages.contains(phrase)));
    found.map_or(Refusal::Unknown, |(refusal, _)| *refusal)
}

fn failure(location: &Location, refusal: Refusal, said: &str) -> Failure {
    let (cause, why) = match (refusal, location.kind()) {
        (Refusal::NotAdmitted | Refusal::NoSuchShare, Kind::Nfs) => (
            Cause::Denied,
            "the server has no such export that this host may write to. Check the path, and let the export admit each host",
        ),
        (Refusal::NotAdmitted, _) => {
            (Cause::Denied, "the server refuses the user or the password. Check both, and the rights on the share")
        }
        (Refusal::NoSuchShare, _) => (Cause::Denied, "the server has no share of this name. Check the location"),
        (Refusal::NoAnswer, _) => (Cause::Stalled, "the server does not answer. Check it and its network"),
        (Refusal::NoConnection, _) => {
            (Cause::Unreachable, "the server can't be reached. Check its name, and that it offers this protocol")
        }
        (Refusal::NoKernelSupport, _) => {
            (Cause::Other, "this host's kernel can't load the file system. After an upgrade of Linux, restart the host")
        }
        (Refusal::Unknown, _) => (Cause::Other, "the host's `dmesg` can have the reason"),
    };
    Failure { cause, text: format!("could not mount {location}: {why} ({said})") }
}

//! Uses Samba and the NFS server of Linux as targets. They listen only in the test's own network namespace.

use std::net::TcpStream;
use std::process::Command;
use std::time::{Duration, Instant};

use ev_backup::order::{Answer, Cause, Work};

use super::unpacked;
use crate::place::{MIB, Place, Running, craft, path, shell, wait_until, with_place};

const PASSWORD: &str = "a, b=%1 \"ü\"";

/// Shows the servers and the mount helpers in `/usr/sbin`. Returns the start of a command that needs their libraries.
fn install() -> String {
    let root = unpacked("share-servers");
    shell(&format!(
        "ln -s '{root}' servers; mount -t overlay -o ro,lowerdir=servers/sbin:servers/usr/sbin:/usr/sbin none /usr/sbin; \
         mount -t tmpfs none /run; mount -t tmpfs none /var/lib; \
         echo '127.0.0.1 localhost nas.test' $(hostname) >hosts; mount --bind hosts /etc/hosts"
    ));
    format!("env LD_LIBRARY_PATH='{root}/usr/lib/x86_64-linux-gnu:{root}/usr/lib/x86_64-linux-gnu/samba'")
}

fn spawn(command: &str) -> Running {
    Running(Command::new("sh").args(["-c", &format!("exec {command}")]).spawn().unwrap())
}

fn refusal(place: &mut Place, location: &str, cause: Cause, phrase: &str) {
    let own = std::mem::replace(&mut place.target.location, location.to_owned());
    let failure = place.run(Work::Open { create: true }).unwrap_err();
    assert!(failure.cause == cause && failure.text.contains(phrase), "{location}: {failure:?}");
    assert!(!failure.text.contains("mistaken"));
    place.target.location = own;
}

/// The location must be the server's folder `share/new folder/vms`, which does not exist yet.
fn use_share(place: &mut Place) {
    assert_eq!(place.run(Work::Open { create: false }).unwrap_err().cause, Cause::NoRepository);
    assert_eq!(shell("ls share"), "");
    let Ok(Answer::Opened { is_new: true, place: Some(room), .. }) = place.run(Work::Open { create: true }) else {
        panic!()
    };
    assert!((3 << 30..4 << 30).contains(&room.total_bytes), "{room:?}");
    // The new repository's key file costs too much time in an emulated machine.
    let folder = "share/new folder/vms";
    shell(&format!("test -s '{folder}/config'; rm -r '{folder}'"));
    shell(&format!("{} repository '{}'; chown -R --reference=share share", craft(folder), place.target.key));
    place.write(0, 5 * MIB);
    place.store().unwrap();
    place.write(MIB, 1);
    place.store().unwrap();
    place.forget(0, 1).unwrap();
    place.restore(1).unwrap();
    place.run(Work::Verify { percent: 100 }).unwrap();
    assert_eq!(shell("grep -c ' - \\(nfs4\\?\\|cifs\\) ' /proc/self/mountinfo || true"), "0");
}

/// The server stops answering during a backup, and stays so for the next work. Then it comes back.
fn hang(place: &mut Place, port: u16) {
    let short_s = ev_pace::deadline(Duration::from_secs(3)).as_secs();
    let stall_s = std::mem::replace(&mut place.stall_s, short_s);
    place.write(8 * MIB, 16 * MIB);
    // The limit lets the mount and the lock through, but not the backup's data. The server still accepts connections.
    shell(&format!(
        "nft 'add table ip hang; add chain ip hang in {{ type filter hook input priority 0; }}; \
         add rule ip hang in tcp dport {port} tcp flags != syn quota over 2 mbytes drop'"
    ));
    for work in [place.next_backup(), Work::List] {
        let start = Instant::now();
        let mut running = place.start(work);
        // evd reads only up to the last line. The end of the process can take longer, because it ends the mount.
        let output = running.0.stdout.take().unwrap();
        let last = std::io::read_to_string(output).unwrap().lines().last().unwrap().to_owned();
        eprintln!("after {:?}: {last}", start.elapsed());
        assert!(last.contains("\"cause\":\"Stalled\""));
        let share = std::mem::replace(&mut place.target.location, path("repository").display().to_string());
        assert_eq!(place.run(Work::List).unwrap_err().cause, Cause::NoRepository, "another target answers");
        place.target.location = share;
        std::thread::spawn(move || drop(running));
    }
    shell("nft delete table ip hang");
    place.stall_s = stall_s;
    place.store().unwrap();
    place.restore(2).unwrap();
}

/// Stops the threads of Linux's server, which would keep the test's file system in use.
struct NfsServer;

impl Drop for NfsServer {
    fn drop(&mut self) {
        let _ = std::fs::write("/proc/fs/nfsd/threads", "0");
    }
}

#[test]
fn an_nfs_share_is_a_target_and_holds_nothing_up_when_it_hangs() {
    with_place(|mut place| {
        let run = install();
        refusal(&mut place, "nfs://nas.test/srv", Cause::Unreachable, "can't be reached");
        // As on a NAS, root of a host is an ordinary user.
        shell(
            "mkdir share /run/share /run/rpcbind /var/lib/nfs; chown 1234:1234 share; mount --bind share /run/share; \
             touch /var/lib/nfs/etab /var/lib/nfs/rmtab; mount -t nfsd none /proc/fs/nfsd; \
             echo '_rpc:*:98:98::/run:/bin/false' | cat /etc/passwd - >users; mount --bind users /etc/passwd",
        );
        let _ports = spawn(&format!("{run} rpcbind -f"));
        wait_until(|| TcpStream::connect("127.0.0.1:111").is_ok());
        shell(&format!(
            "{run} exportfs -i -o fsid=1,rw,no_subtree_check,anonuid=1234,anongid=1234 127.0.0.1:/run/share"
        ));
        let _exports = spawn(&format!("{run} rpc.mountd --foreground --port 20048"));
        wait_until(|| TcpStream::connect("127.0.0.1:20048").is_ok());
        let _server = NfsServer;
        shell(&format!("{run} rpc.nfsd --grace-time 10 --lease-time 10"));
        refusal(&mut place, "nfs://nas.test/run/absent/vms", Cause::Denied, "no such export");
        place.target.location = "nfs://nas.test/run/share/new%20folder/vms".to_owned();
        use_share(&mut place);

        shell("echo >outside; chmod 700 outside; cd share/*/vms/data; mkdir -p ab; chown 1234 ab");
        shell("ln -s \"$PWD/outside\" 'share/new folder/vms/data/ab/ab'$(printf %062d 0)");
        hang(&mut place, 2049);
        place.forget(1, 2).unwrap();
        assert_eq!(shell("stat -c %a outside"), "700");

        shell(&format!("{run} rpc.nfsd 0; {run} rpc.nfsd --no-nfs-version 4"));
        place.store().unwrap();
        place.restore(3).unwrap();
    });
}

#[test]
fn an_smb_share_is_a_target_and_holds_nothing_up_when_it_hangs() {
    with_place(|mut place| {
        let run = install();
        refusal(&mut place, "smb://nas.test/backup", Cause::Unreachable, "can't be reached");
        shell(
            "mkdir share /run/share /run/samba; chown 1234:1234 share; mount --bind share /run/share; \
             echo 'anna:*:1234:1234::/run:/bin/false' | cat /etc/passwd - >users; mount --bind users /etc/passwd",
        );
        let folders = ["private dir", "lock directory", "state directory", "cache directory", "ncalrpc dir"];
        let folders = folders.map(|name| format!("{name} = /run/samba\n")).concat();
        let settings = format!("[global]\n{folders}workgroup = OFFICE\nload printers = no\nsmb ports = 445\n");
        std::fs::write("/run/smb.conf", settings + "[back up]\npath = /run/share\nread only = no\n").unwrap();
        std::fs::write("password", format!("{PASSWORD}\n{PASSWORD}\n")).unwrap();
        shell(&format!("{run} servers/usr/bin/smbpasswd -c /run/smb.conf -s -a anna <password"));
        let _server = spawn(&format!("{run} smbd --foreground --debug-stdout --configfile=/run/smb.conf </dev/null"));
        wait_until(|| TcpStream::connect("127.0.0.1:445").is_ok());
        (place.target.user, place.target.secret) = (Some(r"OFFICE\anna".to_owned()), Some("mistaken".to_owned()));
        refusal(&mut place, "smb://nas.test/back up", Cause::Denied, "the user or the password");
        place.target.secret = Some(PASSWORD.to_owned());
        refusal(&mut place, "smb://nas.test/absent", Cause::Denied, "no share of this name");
        place.target.location = r"\\nas.test\back up\new folder\vms".to_owned();
        use_share(&mut place);
        hang(&mut place, 445);
    });
}

#[test]
fn a_missing_mount_helper_is_named_with_its_package() {
    with_place(|mut place| {
        shell(
            "for name in nfs cifs; do if helper=$(PATH=$PATH:/usr/sbin command -v mount.$name); then mount --bind /dev/null $helper; fi; done",
        );
        refusal(&mut place, "nfs://127.0.0.1/srv", Cause::Other, "apt install nfs-common");
        refusal(&mut place, "smb://127.0.0.1/srv", Cause::Other, "apt install cifs-utils");
    });
}

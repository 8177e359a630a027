//! Uses real servers on loopback as targets.

mod confinement;
mod identity;
mod shares;
mod web;

use std::net::TcpStream;
use std::process::Command;

use ev_backup::order::{Cause, Work};

use crate::place::{MIB, Place, Running, path, shell, wait_until, with_place};

const SECRET: &str = "p@ss/w:rd%+1";

/// Something that xtask has put into the build folder.
fn unpacked(name: &str) -> String {
    let program = std::env::current_exe().unwrap();
    let found = program.ancestors().map(|folder| folder.join(name)).find(|path| path.exists());
    found.unwrap_or_else(|| panic!("{name} is missing: run `cargo xtask setup`")).display().to_string()
}

fn serve(command: &str) -> Running {
    let server = Running(Command::new("sh").args(["-c", &format!("exec {command}")]).spawn().unwrap());
    wait_until(|| TcpStream::connect("127.0.0.1:8000").is_ok());
    server
}

fn store_and_restore(place: &mut Place) {
    assert_eq!(place.run(Work::Open { create: false }).unwrap_err().cause, Cause::NoRepository);
    place.begin();
    place.write(MIB, 1);
    assert!(place.store().unwrap() <= 8);
    place.restore(1).unwrap();
    place.run(Work::Verify { percent: 100 }).unwrap();
    let secret = place.target.secret.replace("a mistaken secret".to_owned());
    let refusal = place.run(Work::Open { create: true }).unwrap_err();
    assert!(refusal.cause == Cause::Denied && !refusal.text.contains("mistaken"), "{refusal:?}");
    place.target.secret = secret;
}

/// root's home is `/run/home`. The server has the key `/run/host`, and admits the key `/run/user`.
fn serve_sftp() -> Running {
    shell(
        "mount -t tmpfs none /run; mkdir -p /run/sshd /run/home/.ssh; \
         for key in host user other; do ssh-keygen -qt ed25519 -N '' -f /run/$key; done",
    );
    shell(
        "printf 'root:*:0:0::/run/home:/bin/sh\\nsshd:*:99:99::/run:/bin/false\\n' >users; mount --bind users /etc/passwd",
    );
    shell("echo 'root:*:::::::' >shadow; mount --bind shadow /etc/shadow");
    serve(&format!(
        "env LD_LIBRARY_PATH='{0}/lib/x86_64-linux-gnu' '{0}/sbin/sshd' -De -f /dev/null -h /run/host -oStrictModes=no \
         -oListenAddress=127.0.0.1:8000 -oAuthorizedKeysFile=/run/user.pub '-oSubsystem=sftp internal-sftp'",
        unpacked("backup-servers/usr")
    ))
}

#[test]
fn openssh_is_a_target_only_with_its_known_host_key() {
    with_place(|mut place| {
        let _server = serve_sftp();
        place.target.location = format!("sftp://root@127.0.0.1:8000/{}", path("repository").display());
        place.target.secret = Some(format!("\u{feff}{}", shell("cat /run/user").replace('\n', "\r\n")));
        place.target.trust = Some(format!("[127.0.0.1]:8000 {}", shell("cat /run/host.pub")));
        store_and_restore(&mut place);
        place.forget(0, 1).unwrap();
        assert_eq!(place.list().len(), 1);
        place.target.trust = Some(format!("[127.0.0.1]:8000 {}", shell("cat /run/user.pub")));
        assert!(place.run(Work::List).unwrap_err().text.contains("Host key verification failed"));
    });
}

#[test]
fn the_settings_of_roots_ssh_apply_but_its_keys_only_to_a_target_without_a_key() {
    with_place(|mut place| {
        let _server = serve_sftp();
        place.create();
        shell(
            "cd /run/home/.ssh; echo \"[127.0.0.1]:8000 $(cat /run/host.pub)\" >/run/known; ln -s /run/known known_hosts; \
             echo 'Include /run/settings' >config; \
             printf 'Host Nas Far\\nHostName 127.0.0.1\\nPort 8000\\nIdentityFile /run/user\\nHost Far\\nProxyJump Nas\\n' >/run/settings",
        );
        let mut open = |host: &str, key: Option<&str>| {
            place.target.location = format!("sftp:{host}:{}", path("repository").display());
            place.target.secret = key.map(|name| shell(&format!("cat /run/{name}")));
            place.run(Work::Open { create: false })
        };
        open("Nas", None).unwrap();
        open("Nas", Some("user")).unwrap();
        open("Far", Some("user")).unwrap();
        assert!(open("Nas", Some("other")).unwrap_err().text.contains("Permission denied"));
    });
}

#[test]
fn an_s3_server_is_a_target() {
    with_place(|mut place| {
        shell("mkdir buckets");
        let rclone = unpacked("s3-server/bin/rclone");
        let _server = serve(&format!("'{rclone}' serve s3 --addr 127.0.0.1:8000 --auth-key 'user,{SECRET}' buckets"));
        place.target.location = "s3:http://127.0.0.1:8000/backups".to_owned();
        (place.target.user, place.target.secret) = (Some("user".to_owned()), Some(SECRET.to_owned()));
        store_and_restore(&mut place);
        place.forget(0, 1).unwrap();
        assert_eq!(place.list().len(), 1);
    });
}

#[test]
fn an_append_only_rest_server_keeps_all_and_no_backup_builds_on_its_damage() {
    with_place(|mut place| {
        shell(
            "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1 -keyout key -out cert",
        );
        let _server = serve(&format!(
            "'{}' serve restic --addr 127.0.0.1:8000 --append-only --cert cert --key key --user user --pass '{SECRET}' repository",
            unpacked("backup-servers/usr/bin/rclone")
        ));
        place.target.location = "rest:https://127.0.0.1:8000/".to_owned();
        (place.target.user, place.target.secret) = (Some("user".to_owned()), Some(SECRET.to_owned()));
        assert!(place.run(Work::List).unwrap_err().text.contains("certificate"));
        place.target.trust = Some(shell("cat cert"));
        store_and_restore(&mut place);
        assert!(place.forget(0, 1).unwrap_err().text.contains("append-only"));
        crate::faults::change_a_pack();
        assert!(place.forget(0, 1).unwrap_err().text.contains("append-only"), "a repetition reads no data");
        assert_eq!(place.run(Work::Verify { percent: 100 }).unwrap_err().cause, Cause::Damaged);
        shell("cp --reflink=always copy-0 disk");
        assert!(place.store().and_then(|_| place.restore(2)).err().is_none_or(|why| why.text.contains("new target")));
        assert_eq!(place.list().len(), place.ids.len());
    });
}

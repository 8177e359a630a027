//! Checks that a target reaches nothing of the host, and that the confinement leaves ordinary folders usable.

use std::fs;
use std::process::Command;
use std::time::Duration;

use ev_backup::order::{Answer, Cause, Work};

use crate::place::{Running, path, shell, wait_until, with_place};

#[test]
fn a_link_in_a_folder_changes_no_file_outside_of_it() {
    with_place(|mut place| {
        place.begin();
        place.store().unwrap();
        shell(
            "echo precious >outside; chmod 700 outside; mkdir -p repository/data/ab; \
             ln -s \"$PWD/outside\" repository/data/ab/ab$(printf %062d 0)",
        );
        place.forget(0, 1).unwrap();
        assert_eq!(shell("stat -c %a outside; cat outside"), "700\nprecious");
        place.restore(1).unwrap();

        shell(
            "mkdir elsewhere; rm -r repository/locks; ln -s \"$PWD/elsewhere\" repository/locks; touch -d @7 elsewhere",
        );
        let stored = place.store();
        assert_eq!(shell("stat -c %Y elsewhere"), "7", "restic has made a file there");
        assert!(stored.unwrap_err().text.contains("Remove the link"));
    });
}

/// A script stands for a restic that a target has taken over. It prints the name of each attempt that succeeds.
#[test]
fn restic_reaches_only_its_target_and_its_cache() {
    with_place(|mut place| {
        let here = std::env::current_dir().unwrap().display().to_string();
        let script = format!(
            r#"#!/bin/bash
            try() {{ name=$1; shift; if (eval "$@") >/dev/null 2>&1; then echo -n "$name " >&2; fi; }}
            try cache 'echo >"$TMPDIR/file"'
            try target 'mkdir "$RESTIC_REPOSITORY/folder" && [[ $RESTIC_REPOSITORY = /* ]]'
            try network 'exec 3<>/dev/tcp/127.0.0.1/8000'
            try read "cat '{here}/outside'"
            try chmod "chmod 666 '{here}/outside'"
            try settings 'chmod 600 /etc/group'
            try link 'ln -s a "$TMPDIR/link"'
            try device 'mknod "$TMPDIR/device" c 1 3'
            try chown 'chown 7 "$TMPDIR/file"'
            try mount 'unshare --mount true'
            try namespace 'unshare --user true'
            try program 'cp /bin/true "$TMPDIR" && "$TMPDIR/true"'
            echo "end" >&2; setpriv --dump | grep -i 'no_new_privs\|bounding' >&2; exit 1"#
        );
        fs::write("stand-in", script).unwrap();
        shell("mkdir repository; echo >outside; cp /etc/group .; mount --bind group /etc/group");
        shell("chmod +x stand-in; mount --bind stand-in \"$(command -v restic)\"");
        let _server = std::net::TcpListener::bind("127.0.0.1:8000").unwrap();
        for (location, expected) in [
            (
                place.target.location.clone(),
                ": cache target end no_new_privs: 1 Capability bounding set: dac_override)",
            ),
            (
                "rest:http://127.0.0.1:8000/".to_owned(),
                ": cache network end no_new_privs: 1 Capability bounding set: [none])",
            ),
        ] {
            place.target.location = location;
            let said = place.run(Work::Open { create: false }).unwrap_err().text;
            assert!(said.ends_with(expected), "{said}");
        }
    });
}

#[test]
fn a_folder_of_another_user_behind_a_link_works_and_a_read_only_one_stays_so() {
    with_place(|mut place| {
        place.begin();
        shell(
            "mkdir home; mv repository home/vms; chown -R 1234:1234 home; chmod -R go= home; ln -s home/vms repository",
        );
        place.store().unwrap();
        place.forget(0, 1).unwrap();
        shell("mkdir home/empty; mount --bind -o ro home home");
        place.restore(1).unwrap();
        place.target.location = path("home/empty").display().to_string();
        assert!(place.run(Work::Open { create: true }).unwrap_err().text.contains("read-only"));
    });
}

#[test]
fn a_new_folder_is_made_only_on_request_and_tells_its_room() {
    with_place(|mut place| {
        shell("mkdir drive; mount -t tmpfs -o size=64M none drive");
        place.target.location = path("drive/a/b").display().to_string();
        let absent = place.run(Work::Open { create: false }).unwrap_err();
        assert!(absent.cause == Cause::NoRepository && absent.text.contains(&place.target.location), "{absent:?}");
        assert_eq!(shell("ls drive"), "");
        let Ok(Answer::Opened { is_new: true, place: Some(room), .. }) = place.run(Work::Open { create: true }) else {
            panic!()
        };
        assert_eq!(shell("stat -c %d:%a drive/a"), format!("{}:700", room.device));
        assert!(room.total_bytes == 64 << 20 && (60 << 20..64 << 20).contains(&room.free_bytes), "{room:?}");
        place.target.location += "/config";
        assert!(place.run(Work::Open { create: true }).unwrap_err().text.contains("must be a folder"));
    });
}

#[test]
fn a_drive_is_busy_while_a_work_uses_it() {
    with_place(|mut place| {
        // As on a host, unmounting reaches the namespace of the program.
        shell("mount --make-shared .; mkdir drive; mount -t tmpfs none drive; mkdir drive/vms");
        shell("printf '#!/bin/sh\ntouch started; exec sleep infinity' >stand-in; chmod +x stand-in");
        shell("mount --bind stand-in \"$(command -v restic)\"");
        place.target.location = path("drive/vms").display().to_string();
        let running = place.start(Work::Open { create: false });
        wait_until(|| !shell("find . -name started").is_empty());
        assert!(shell("umount drive 2>&1 || true").contains("busy"));
        drop(running);
        shell("umount drive");
    });
}

#[test]
fn a_folder_whose_mount_hangs_ends_the_work_as_stalled() {
    with_place(|mut place| {
        // No program answers the requests of this file system.
        let script = "mkdir nas; exec 3<>/dev/fuse; mount -i -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 none nas; \
                      touch mounted; exec sleep infinity";
        let _holder = Running(Command::new("sh").args(["-ec", script]).spawn().unwrap());
        wait_until(|| path("mounted").exists());
        place.stall_s = ev_pace::deadline(Duration::from_secs(1)).as_secs();
        for folder in ["nas", "nas/vms"] {
            place.target.location = path(folder).display().to_string();
            assert_eq!(place.run(Work::Open { create: true }).unwrap_err().cause, Cause::Stalled);
        }
    });
}

#[test]
fn a_location_gives_no_option_to_ssh() {
    with_place(|mut place| {
        place.target.location = "sftp://[-V]//x".to_owned();
        let said = place.run(Work::List).unwrap_err().text;
        assert!(said.contains("no valid name") && !said.contains("OpenSSH"), "{said}");
    });
}

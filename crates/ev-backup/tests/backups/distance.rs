//! Reaches a REST server through a link that is slow or breaks.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use ev_backup::order::{Answer, Cause, Failure, Step, Work};
use serde_json::{Value, json};

use crate::keys;
use crate::place::{KEY, MIB, Place, Running, craft, disk, shell, unpacked, wait_until, with_place};

/// The link closes each connection with a request that begins with this text, until the number is used up.
type Cuts = Arc<Mutex<(&'static str, u32)>>;

/// Serves the folder `repository`, and makes the server the target.
fn serve(place: &mut Place, options: &[&str], round_trip: Duration) -> (Running, Cuts) {
    let mut rclone = Command::new(unpacked("backup-servers/usr/bin/rclone"));
    rclone.args(["serve", "restic", "--quiet", "--addr=127.0.0.1:8000", "repository"]).args(options);
    let server = Running(rclone.spawn().unwrap());
    wait_until(|| TcpStream::connect("127.0.0.1:8000").is_ok());
    let (link, cuts) = (TcpListener::bind("127.0.0.1:0").unwrap(), Cuts::default());
    place.target.location = format!("rest:http://{}/", link.local_addr().unwrap());
    let shared = cuts.clone();
    thread::spawn(move || {
        for client in link.incoming().map(Result::unwrap) {
            let cuts = shared.clone();
            thread::spawn(move || carry(&client, round_trip, &cuts));
        }
    });
    (server, cuts)
}

fn carry(mut client: &TcpStream, round_trip: Duration, cuts: &Cuts) -> io::Result<()> {
    let mut server = &TcpStream::connect("127.0.0.1:8000")?;
    [client, server].iter().try_for_each(|stream| stream.set_nodelay(true))?;
    thread::sleep(round_trip);
    thread::scope(|scope| {
        scope.spawn(move || io::copy(&mut { server }, &mut { client }));
        let mut buffer = vec![0; 1 << 16];
        while let Ok(bytes @ 1..) = client.read(&mut buffer) {
            let mut cuts = cuts.lock().unwrap();
            if cuts.1 > 0 && buffer[..bytes].starts_with(cuts.0.as_bytes()) {
                cuts.1 -= 1;
                break;
            }
            drop(cuts);
            thread::sleep(round_trip);
            if server.write_all(&buffer[..bytes]).is_err() {
                break;
            }
        }
        let _ = client.shutdown(Shutdown::Both);
        server.shutdown(Shutdown::Both)
    })
}

#[test]
fn closed_connections_are_no_damage_and_never_shorten_the_list() {
    with_place(|mut place| {
        place.begin();
        place.store().unwrap();
        let (_server, cuts) = serve(&mut place, &[], Duration::ZERO);
        let restore = Work::Restore { id: place.ids[1].clone(), files: disk("restored") };
        let forget =
            Work::Forget { ids: vec![place.ids[0].clone()], kept: vec![place.ids[1].clone()], remains: Vec::new() };
        for work in [restore, Work::Verify { percent: 100 }, forget] {
            // Go silently repeats a request on a connection that it has used before, so one cut is not enough.
            *cuts.lock().unwrap() = ("GET /data/", 8);
            place.run(work).unwrap();
            assert_eq!(cuts.lock().unwrap().1, 0);
        }
        *cuts.lock().unwrap() = (format!("GET /snapshots/{}", place.ids[1]).leak(), u32::MAX);
        place.stall_s = ev_pace::deadline(Duration::from_secs(3)).as_secs();
        let cause = place.run(Work::Survey { is_proof: true }).unwrap_err().cause;
        assert!(matches!(cause, Cause::Stalled | Cause::Unreachable));
        *cuts.lock().unwrap() = ("", u32::MAX);
        place.stall_s *= 5;
        assert_eq!(place.run(Work::List).unwrap_err().cause, Cause::Unreachable);
    });
}

#[test]
fn an_append_only_server_works_beside_a_bad_snapshot_file_and_keeps_the_old_key() {
    with_place(|mut place| {
        place.begin();
        let seal = place.seal(0);
        shell(&format!("truncate -s 100 {seal}"));
        let _server = serve(&mut place, &["--append-only"], Duration::ZERO);
        place.store().unwrap();
        place.restore(0).unwrap();
        let Failure { cause, text } = place.run(Work::Verify { percent: 100 }).unwrap_err();
        assert!(cause == Cause::Unreadable && text.contains(&seal[seal.len() - 64..]), "{text}");
        let Failure { cause, text } = place.forget(0, 1).unwrap_err();
        assert!(cause == Cause::Denied && text.contains("restic forget --keep-within"), "{text}");
        let Failure { cause, text } = keys::replace(&place).unwrap_err();
        assert!(cause == Cause::Denied && text.contains("the old key still works"), "{text}");
        assert!(keys::opens(&place, keys::NEW) && keys::opens(&place, KEY));
    });
}

/// Adds older backups with the content of the first one. As on a server that never prunes, each snapshot has an index file.
fn craft_backups(place: &Place, count: usize) {
    let write = |kind: &str, lines: &mut dyn Iterator<Item = Value>| {
        fs::write("lines", lines.map(|line| format!("{line}\n")).collect::<String>()).unwrap();
        shell(&format!("{} {kind} <lines", craft("repository")))
    };
    let model = |id: &str| serde_json::from_str::<Value>(&shell(&format!("restic cat snapshot {id}"))).unwrap();
    let with_tags = |model: &Value, first: String, number: usize| {
        let mut snapshot = model.clone();
        let (vm, time) = (format!("vm=vm{}", number % 10), format!("unix-ms={number}"));
        snapshot["tags"] = json!([first, vm, time, format!("number={number}"), "summary=web01"]);
        snapshot
    };
    let (disks, seal) = (model(&place.ids[0]), model(place.seal(0).rsplit('/').next().unwrap()));
    let ids = write("snapshots", &mut (0..count).map(|at| with_tags(&disks, "evenkeel-disks=vm".to_owned(), at)));
    let mut seals = ids.lines().enumerate().map(|(at, id)| with_tags(&seal, format!("evenkeel-seals={id}"), at));
    write("snapshots", &mut seals);
    write("index", &mut (0..2 * count).map(|at| json!({ "packs": [], "supersedes": [format!("{at:064x}")] })));
}

/// The sum of the peaks of a process and its present descendants.
fn memory_kib(process: u32) -> u64 {
    let read = |name: String| fs::read_to_string(format!("/proc/{process}/{name}")).unwrap_or_default();
    let status = read("status".to_owned());
    let own = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next()?.parse().ok());
    let children = read(format!("task/{process}/children"));
    own.unwrap_or(0) + children.split_whitespace().map(|child| memory_kib(child.parse().unwrap())).sum::<u64>()
}

/// Returns the answer, the steps, and the peak of memory in MiB.
fn measure(place: &Place, work: Work) -> (Answer, Vec<Step>, u64) {
    let (running, has_ended, mut steps) = (place.start(work), AtomicBool::new(false), Vec::new());
    let process = running.0.id();
    thread::scope(|scope| {
        let peak = scope.spawn(|| {
            let samples = std::iter::repeat_with(|| thread::sleep(Duration::from_millis(50)));
            samples.take_while(|()| !has_ended.load(SeqCst)).map(|()| memory_kib(process)).max().unwrap()
        });
        let outcome = running.follow(|_, step| steps.push(step));
        has_ended.store(true, SeqCst);
        (outcome.unwrap(), steps, peak.join().unwrap() / 1024)
    })
}

#[test]
fn a_new_pool_lists_3000_distant_backups_and_restores_the_newest_within_five_minutes() {
    with_place(|mut place| {
        place.create();
        place.write(0, 32 * MIB);
        let mut work = place.next_backup();
        let Work::Store { unix_ms, .. } = &mut work else { panic!() };
        *unix_ms = 3000;
        let Ok(Answer::Stored { id, .. }) = place.run(work) else { panic!() };
        place.ids.push(id);
        craft_backups(&place, 2999);
        // The usual key file costs time and memory in each call of restic.
        shell("echo \"$RESTIC_PASSWORD\" >key; restic key passwd --new-password-file key; rm -r cache");
        let _server = serve(&mut place, &[], Duration::from_millis(50));
        place.stall_s = ev_pace::deadline(Duration::from_secs(10)).as_secs();

        let start = Instant::now();
        place.run(Work::Open { create: false }).unwrap();
        let (Answer::Surveyed(mut survey), steps, listing_mib) = measure(&place, Work::Survey { is_proof: true })
        else {
            panic!()
        };
        let listing = start.elapsed();
        assert!(survey.backups.len() == 3000 && survey.backups.iter().all(|listed| listed.flaw.is_none()));
        let under_way =
            steps.iter().filter(|step| matches!(step, Step::Listing { done: 1..6000, total: 6000 })).count();
        assert!(under_way >= 3, "{steps:?}");
        let id = survey.backups.pop().unwrap().id;
        assert_eq!(id, place.ids[0]);
        place.run(Work::Describe { id: id.clone() }).unwrap();
        let (_, _, restore_mib) = measure(&place, Work::Restore { id, files: disk("restored") });
        let all = start.elapsed();
        shell("cmp restored disk");
        eprintln!("listed after {listing:.0?} in {listing_mib} MiB, restored after {all:.0?} in {restore_mib} MiB");
        assert!(listing_mib.max(restore_mib) < 512 && all < Duration::from_secs(300));
    });
}

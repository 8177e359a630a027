//! People hear of what happens, also when several things fail at once.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use ev_api::event::EventView;
use ev_lab::DiskKind;
use ev_tests::{Api, Pool, Server, System, TestLab, eventually};
use serde_json::Value;

pub const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
const LIMIT: Duration = Duration::from_secs(60);

fn webhook(lab: &TestLab) -> Server {
    Server::start(lab, "hook_server.py", "http", 8080, &[SECRET, "0"])
}

/// Adds a receiver whose secret `ev` reads from a file.
fn add(pool: &Pool<'_>, arguments: &[&str], secret: &str) {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(file.path(), secret).expect("it can be written");
    pool.ok("h1", &[&["notify-add"], arguments, &[file.path().to_str().expect("text")]].concat());
}

fn add_webhook(lab: &TestLab, pool: &Pool<'_>, least: &str) {
    let url = format!("http://{}/hook", Server::at(lab, 8080));
    add(pool, &["webhook", &url, "--least", least, "--secret-file"], SECRET);
}

#[test]
fn each_receiver_hears_of_a_dead_host_within_ten_seconds() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    let alerts = || pool.ok("h1", &["alert-list", "--output", "json"]);
    eventually("no alert", LIMIT, || if alerts() == "[]" { Ok(()) } else { Err(alerts()) });
    // A second message would leave 30 s after the first, so nothing is told of what happened until now.
    let servers = [
        ("the webhook", webhook(&lab)),
        ("mail", Server::start(&lab, "smtp_server.py", "plain", 2525, &[])),
        ("a trap", Server::traps(&lab)),
    ];
    add_webhook(&lab, &pool, "warning");
    pool.ok(
        "h1",
        &["notify-add", "mail", "anna@example.org", "--smtp", &Server::at(&lab, 2525), "--security", "plain"],
    );
    add(&pool, &["snmp", &Server::at(&lab, 1162), "--community-file"], "house");
    lab.kill("h2").expect("it runs");
    let died = Instant::now();
    for (name, server) in &servers {
        let hears = || server.messages().iter().any(|text| text.contains("h2") && text.contains("down"));
        eventually(name, LIMIT, || if hears() { Ok(()) } else { Err(server.messages().concat()) });
        println!("{name}: {:.1} s after the death", died.elapsed().as_secs_f64());
        assert!(died.elapsed() < ev_pace::deadline(Duration::from_secs(10)), "{name} came late");
    }
}

#[test]
fn a_mail_begins_with_the_present_has_one_advice_and_is_silent_about_a_switch() {
    let lab = TestLab::up(2, 1);
    let system = System::start_tiny(&lab);
    system.protected("h1");
    let (pool, server) = (&system.pool, Server::start(&lab, "smtp_server.py", "plain", 2525, &[]));
    pool.ok(
        "h1",
        &["notify-add", "mail", "anna@example.org", "--smtp", &Server::at(&lab, 2525), "--security", "plain"],
    );
    let mail_with = |text: &str| {
        eventually(text, Duration::from_secs(180), || {
            let mails = server.messages();
            let whole = |mail: &String| mail.replace("=\r\n", "").replace("=\n", "");
            mails.iter().map(whole).find(|mail| mail.contains(text)).ok_or_else(|| mails.concat())
        })
    };
    pool.ok("h1", &["vm-switch", system.vm]);
    system.protected_on("h2");
    pool.ok("h1", &["disk-grow", system.vm, "0", "--size", "+16M"]);
    assert_eq!(system.pool.vm("h1", system.vm).disks[0].size_bytes, (256 + 16) << 20);
    system.protected_on("h2");
    let events = pool.ok("h1", &["event-list"]);
    assert!(events.contains("as planned by job"), "{events}");

    lab.kill("h2").expect("it runs");
    let alarm = mail_with("Now: h2 is down. tiny runs on h1, without redundancy");
    println!("{alarm}");
    // A machine without KVM is a second cause.
    let advice = alarm.lines().filter(|line| line.contains("To do") && !line.contains("KVM"));
    assert!(alarm.contains("Subject: [office] h2 is down") && advice.count() == 1, "{alarm}");
    lab.start("h2").expect("it is off");
    println!("{}", mail_with("Subject: [office] over: h2 is down"));
    println!("{}", mail_with("It is as protected as its level promises"));
    let all = server.messages().concat();
    assert!(!all.contains("as planned") && !all.contains("taken over from h1"), "{all}");

    pool.ok("h1", &["vm-force-off", system.vm, "--wait"]);
    pool.ok("h1", &["vm-snapshot", system.vm, "--name", "cut", "--wait"]);
    let snapshots = pool.ok("h1", &["snapshot-list", system.vm, "--output", "json"]);
    assert!(snapshots.contains("power was cut"), "{snapshots}");
}

const CHANGES: u32 = 9_000;
const WRITERS: u32 = 8;

/// Makes changes until there are enough, on whichever host answers.
fn write_changes(lab: &TestLab, user: u32, done: &AtomicU32) {
    let mut api: Option<Api> = None;
    while done.load(Ordering::Relaxed) < CHANGES {
        let open = api.take().or_else(|| ["h1", "h2"].iter().find_map(|host| Api::of(lab, host).ok()));
        let Some(mut open) = open else { continue };
        if let Ok(is_confirmed) = open.ask("PUT", &format!("/v1/users/u{user}"), r#"{"roles": [{"role": "viewer"}]}"#) {
            done.fetch_add(u32::from(is_confirmed), Ordering::Relaxed);
            api = Some(open);
        }
    }
}

#[test]
fn of_nine_thousand_changes_none_is_missing_after_receiver_master_and_disk_have_failed() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    add_webhook(&lab, &pool, "info");
    let events = |host| pool.json::<Vec<EventView>>(host, &["event-list"]);
    let first = events("h1").last().expect("there are some").number;
    let done = AtomicU32::new(0);
    let is_over = || done.load(Ordering::Relaxed) >= CHANGES;
    std::thread::scope(|scope| {
        // The threads must end after a failure, too.
        let _end = scopeguard::guard((), |()| done.store(CHANGES, Ordering::Relaxed));
        // The disk with the pool's state on h2 answers for a third of the time.
        let slow = scope.spawn(|| {
            while !is_over() {
                lab.hang_disk("h2", DiskKind::System).expect("it hangs");
                std::thread::sleep(Duration::from_millis(200));
                lab.answer_disk("h2", DiskKind::System).expect("it answers");
                std::thread::sleep(Duration::from_millis(100));
            }
        });
        let (lab, done) = (&lab, &done);
        let writers: Vec<_> = (0..WRITERS).map(|user| scope.spawn(move || write_changes(lab, user, done))).collect();
        eventually("half of the changes", LIMIT * 5, || match done.load(Ordering::Relaxed) {
            half if half >= CHANGES / 2 => Ok(()),
            few => Err(few),
        });
        lab.kill("h1").expect("it runs");
        writers.into_iter().for_each(|writer| writer.join().expect("it ends"));
        slow.join().expect("it ends");
    });

    let server = webhook(&lab);
    let made: BTreeSet<u64> = events("h2").iter().map(|event| event.number).filter(|number| *number > first).collect();
    assert!(made.len() >= usize::try_from(CHANGES).expect("it is small"), "{} events", made.len());
    // The pool master repeats a failed message after ten minutes at most. Newer events follow 30 s later.
    eventually("all events", Duration::from_secs(690), || {
        let told: BTreeSet<u64> = server.messages().iter().flat_map(|text| numbers(text)).collect();
        let missing: Vec<_> = made.difference(&told).take(10).collect();
        if missing.is_empty() { Ok(()) } else { Err(format!("{missing:?} and more are missing")) }
    });
}

/// The numbers of the events in a message to the webhook.
fn numbers(message: &str) -> Vec<u64> {
    let message: Value = serde_json::from_str(message).expect("it is JSON");
    let events = message["body"]["data"]["events"].as_array().cloned().unwrap_or_default();
    events.iter().map(|event| event["number"].as_u64().expect("each has one")).collect()
}

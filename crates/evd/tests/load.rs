//! What the stream costs while everything changes, how late changes are seen, and how soon a person is told that a host has died.
//!
//! `cargo xtask bench api` runs this with 15 hosts and 500 VMs.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use ev_api::receiver::{ReceiverSet, Way, Webhook};
use ev_api::routes::{FollowPool, SetReceiver};
use ev_api::stream::{Line, Object, StreamFrom};
use tokio::task::JoinSet;

use crate::busy;
use crate::harness::{Host, within};

const READERS: usize = 10;

/// Most processor time that all readers together may cost, in percent of one core.
const CORE_PERCENT_MAX: f64 = 20.0;

/// Seconds of a processor that a process has taken (proc(5)).
fn processor_s(process: u32) -> f64 {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap();
    let ticks: f64 =
        stat.rsplit(')').next().unwrap().split_whitespace().skip(11).take(2).map(|t| t.parse::<f64>().unwrap()).sum();
    ticks / 100.0
}

/// How long ago, in milliseconds, the reports were made that a line tells of.
fn delays(line: &Line, start: Instant) -> Vec<f64> {
    let Line::Change { object: Object::Vm(vm), .. } = line else { return Vec::new() };
    let now = start.elapsed().as_secs_f64() * 1_000.0;
    let copies = vm.disks.iter().filter_map(|disk| disk.copy.as_ref());
    copies.filter_map(|copy| Some(now - f64::from(u32::try_from(copy.done_bytes).ok()?))).collect()
}

/// A server of a webhook. It hands on the text of each message.
fn receiver() -> (String, mpsc::Receiver<(Instant, String)>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let (messages, received) = mpsc::channel();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = BufReader::new(stream.unwrap());
            let mut length = 0;
            loop {
                let mut line = String::new();
                if stream.read_line(&mut line).unwrap_or(0) == 0 || line == "\r\n" {
                    break;
                }
                if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length:") {
                    length = value.trim().parse().unwrap();
                }
            }
            let mut body = vec![0; length];
            stream.read_exact(&mut body).unwrap();
            let _ = stream.get_mut().write_all(b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n");
            if messages.send((Instant::now(), String::from_utf8_lossy(&body).into_owned())).is_err() {
                return;
            }
        }
    });
    (url, received)
}

/// Seconds from the death of a host to the message about it.
async fn alert_s(hosts: &mut [Host]) -> f64 {
    let (url, messages) = receiver();
    let way = Way::Webhook(Webhook { url, authority: None, proxy: None });
    let how = ReceiverSet { way, password: Some("whsec_dHdlbnR5LWZvdXIgcmFuZG9tIGJ5dGVz".to_owned()), least: None };
    hosts[0].local().ask(SetReceiver { name: "hook".to_owned(), how }).await.unwrap();
    hosts.last_mut().unwrap().kill();
    let killed = Instant::now();
    let told = within(ev_pace::deadline(Duration::from_secs(30)), "the alert", async || {
        messages.try_iter().find(|(_, text)| text.contains("host-down")).map(|(at, _)| at)
    });
    (told.await - killed).as_secs_f64()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_readers_see_each_change_within_a_second_and_cost_little() {
    let (host_count, vm_count) = busy::size();
    let start = Instant::now();
    let (mut pool, reports) = busy::pool(host_count, vm_count, start).await;
    let hosts = &mut pool.hosts;
    let evd = hosts[0].process();
    let measured = Duration::from_secs(10);
    let cost = async || {
        let before = processor_s(evd);
        tokio::time::sleep(measured).await;
        (processor_s(evd) - before) / measured.as_secs_f64() * 100.0
    };
    let alone = cost().await;
    // This client never reads its stream. The other readers must not wait for it.
    let _idle = hosts[0].local().follow_lines(FollowPool { from: StreamFrom::default() }).await.unwrap();
    let (told, mut delayed) = tokio::sync::mpsc::unbounded_channel();
    let mut readers = JoinSet::new();
    for _ in 0..READERS {
        let (client, told) = (hosts[0].local(), told.clone());
        readers.spawn(async move {
            let mut lines = client.follow_lines(FollowPool { from: StreamFrom::default() }).await.unwrap();
            while let Ok(line) = lines.next().await {
                for delay in delays(&line, start) {
                    let _ = told.send(delay);
                }
            }
        });
    }
    tokio::time::sleep(Duration::from_secs(3)).await;
    while delayed.try_recv().is_ok() {}
    let with_readers = cost().await;
    let mut all: Vec<f64> = std::iter::from_fn(|| delayed.try_recv().ok()).collect();
    all.sort_by(f64::total_cmp);
    assert!(all.len() >= vm_count * READERS, "{} changes were told", all.len());
    let p99 = all[all.len() * 99 / 100];
    drop((reports, readers));

    let alert_s = alert_s(hosts).await;
    let core_percent = with_readers - alone;
    let line = format!(
        "{{\"hosts\":{host_count},\"vms\":{vm_count},\"stream_delay_p99_ms\":{p99:.0},\"stream_core_percent\":{core_percent:.1},\
         \"alert_delay_worst_s\":{alert_s:.1},\"openapi_routes\":{}}}",
        ev_api::routes::ALL.len()
    );
    println!("{line}");
    if let Some(file) = std::env::var_os(busy::RESULT) {
        std::fs::write(file, &line).unwrap();
    }
    let slowness = ev_pace::deadline(Duration::from_secs(1)).as_secs_f64();
    assert!(p99 < slowness * 1_000.0, "{line}");
    assert!(core_percent < slowness * CORE_PERCENT_MAX, "{line}");
    assert!(alert_s < ev_pace::deadline(Duration::from_secs(10)).as_secs_f64(), "{line}");
}

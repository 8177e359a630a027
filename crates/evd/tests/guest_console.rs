//! The open console of a guest ends when its user loses the role for it. The test takes the place of the guest.

use std::time::Duration;

use ev_api::client::Client;
use ev_api::pool::Role;
use ev_api::routes::{CreateVm, OpenConsole, SetUser, ShowPool};
use ev_api::user::{RoleOn, UserSet};
use ev_api::vm::VmCreate;
use ev_vm::spec::PID_FILE;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixListener;

use crate::harness::{Host, PASSWORD, accept, eventually, invite, patience, small_vm, timed, while_heard};

const VM: &str = "db01";

type Console = TokioIo<Upgraded>;

/// Starts a VM on this host. Its serial line shows what is typed.
async fn start_guest(host: &Host) {
    let new = VmCreate { disks: Vec::new(), host: Some(host.name.clone()), start: true, ..small_vm(VM) };
    let made = while_heard(async || host.local().ask(CreateVm { new: new.clone() }).await).await.unwrap();
    let run = host.socket().with_file_name("vms").join(made.vm.uuid.to_string());
    eventually("the VM's run folder", async || run.exists().then_some(())).await;
    // The daemon connects only to the VM's QEMU. This process takes the place of that QEMU.
    std::fs::write(run.join(PID_FILE), format!("{}\n", std::process::id())).unwrap();
    let listener = UnixListener::bind(run.join("serial.sock")).unwrap();
    tokio::spawn(async move {
        while let Ok((mut line, _)) = listener.accept().await {
            tokio::spawn(async move {
                let (mut typed, mut shown) = line.split();
                tokio::io::copy(&mut typed, &mut shown).await
            });
        }
    });
}

/// Anna can operate VMs, and has signed in.
async fn anna(host: &Host) -> Client {
    let invitation = invite(host, "anna", &[(Role::Operator, None)]).await;
    host.remote(&accept(host, &invitation, PASSWORD).await.unwrap().token)
}

/// Takes Anna's role away. She can still look.
async fn demote_anna(host: &Host) {
    let demote = async || {
        let roles = vec![RoleOn { role: Role::Viewer, vm: None }];
        host.local().ask(SetUser { name: "anna".to_owned(), how: UserSet { roles } }).await.ok()
    };
    eventually("the pool to take the role away", demote).await;
}

async fn open(client: &Client) -> Console {
    let open = async || client.open(OpenConsole { vm: VM.to_owned() }).await.ok();
    let mut console = eventually("the console of a running guest", open).await;
    assert!(is_open(&mut console).await);
    console
}

/// Whether the guest still shows what is typed.
async fn is_open(console: &mut Console) -> bool {
    let typed = async {
        console.write_all(b"x").await?;
        console.flush().await?;
        console.read_u8().await
    };
    typed.await.is_ok_and(|shown| shown == b'x')
}

async fn ends_within(limit: Duration, console: &mut Console) {
    let end = async {
        while is_open(console).await {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let (ended, took) = timed(tokio::time::timeout(limit + patience(), end)).await;
    ended.expect("the console is still open");
    assert!(took < ev_pace::deadline(limit), "{took:?}");
}

#[tokio::test]
async fn an_open_console_ends_within_5_s_when_the_role_for_it_is_taken_away() {
    let host = Host::start(1);
    host.create_pool().await;
    start_guest(&host).await;
    let mut console = open(&anna(&host).await).await;
    // The daemon checks the role every two seconds.
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert!(is_open(&mut console).await, "she has the role");
    demote_anna(&host).await;
    ends_within(Duration::from_secs(5), &mut console).await;
}

fn signal(host: &Host, signal: Signal) {
    let process = Pid::from_raw(host.process().try_into().unwrap()).unwrap();
    kill_process(process, signal).unwrap();
    if signal == Signal::STOP {
        // On a busy machine, other threads run on for a moment. They could accept a request, and then never answer it.
        waitpid(Some(process), WaitOptions::UNTRACED).unwrap();
    }
}

#[tokio::test]
async fn an_open_console_ends_on_a_host_that_is_cut_off_while_the_role_is_taken_away() {
    let (cut_off, mut second, mut third) = (Host::start(1), Host::start(2), Host::start(3));
    cut_off.create_pool().await;
    for host in [&second, &third] {
        host.join(&cut_off.token().await).await.unwrap();
    }
    eventually("all three hosts to vote", async || {
        let pool = cut_off.local().ask(ShowPool {}).await.ok()?;
        let voters = pool.members.iter().filter(|member| member.votes && member.reachable).count();
        (voters == 3 && pool.master.as_deref() == Some("host1")).then_some(())
    })
    .await;
    start_guest(&cut_off).await;
    let (mut of_anna, mut of_root) = (open(&anna(&cut_off).await).await, open(&cut_off.local()).await);

    // The first host is paused while the others take the role away. After that, the others never respond again.
    signal(&cut_off, Signal::STOP);
    demote_anna(&second).await;
    second.kill();
    third.kill();
    signal(&cut_off, Signal::CONT);
    ends_within(Duration::from_secs(10), &mut of_anna).await;
    assert!(is_open(&mut of_root).await, "root on the host needs no role");
}

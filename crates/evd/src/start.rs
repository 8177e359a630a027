//! Builds everything, and starts every task: the only file that knows all others.
//!
//! ```text
//! run ──► App: what all parts share
//!     ──► the local socket
//!     ──► membership, if this host belongs to a pool ──► Member and its tasks: `background`, `vms`
//! ```

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, RwLock};
use std::time::{Duration, Instant};

use anyhow::Context;
use ev_core::features::FeatureLevel;
use ev_pool::{PoolNode, PoolNodeConfig, RaftTimes};
use ev_wire::heartbeat::HeartbeatKey;
use ev_wire::transport::{PeerClient, PeerServer};
use libsystemd::daemon::{self, NotifyState};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use crate::app::App;
use crate::background::{
    audit, backups, battery, bridges, consensus_group, drills, drive_names, drives, feed, heartbeat_targets, history,
    host_status, isolation, jobs, journal, keys, leases, maintenance, master, notify, other_pools, own_maintenance,
    own_record, own_software, paths, schedules, scrub, scrub_copies, sensors, snapshot_copies, snapshots, snmp, web,
};
use crate::config::Config;
use crate::history::History;
use crate::http::{self, auth::PoolHosts, routes};
use crate::pool::heartbeats::{self, Heart, HeartKeys, Targets};
use crate::pool::member::Keys;
use crate::pool::member::Member;
use crate::pool::papers::{MemberFile, Phase};
use crate::pool::reports::Live;
use crate::pool::{self, membership, peer, repair};
use crate::{uplinks, vms};

/// Time between two attempts to listen on a private link.
const BIND_PAUSE: Duration = Duration::from_secs(1);

/// Runs the daemon until it is told to end.
///
/// # Errors
/// It can't start, or it can't go on.
pub async fn run(config: Config) -> anyhow::Result<()> {
    let app = App::new(config, |app, file| Box::pin(member(app, file)))?;
    let socket = app.config.local_socket();
    http::serve_local(&socket, routes::all(Arc::clone(&app)))
        .with_context(|| format!("cannot listen on {}", socket.display()))?;
    membership::take_up(&app).await?;
    tokio::spawn(scrub::run(Arc::clone(&app)));
    tracing::info!(host = %app.config.name, socket = %socket.display(), "evd is up");
    // `systemctl start` and `restart` wait for this. Nobody does if somebody else has started this program.
    if let Err(error) = daemon::notify(false, &[NotifyState::Ready]) {
        tracing::warn!(%error, "cannot tell systemd that evd is up");
    }
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
        failure = membership::watch(Arc::clone(&app)) => failure?,
    }
    if let Ok(member) = app.member() {
        member.stop().await;
    }
    // VMs run on: their AMs and QEMUs are nobody's children.
    Ok(())
}

/// Takes up the membership that lies on disk: listens, beats, votes, keeps this host's VMs.
async fn member(app: Arc<App>, file: MemberFile) -> anyhow::Result<Arc<Member>> {
    let (identity, repaired) = repair::identity(&app, &file)?;
    let identity = Arc::new(identity);
    // First: it says what to do if a file is damaged.
    app.papers.authority()?;
    let keys = Keys::new(app.papers.shared_keys()?)?;
    let own = HeartbeatKey::derive(keys.shared.heartbeat_secret.as_bytes());
    let next = app.papers.next_keys();
    let believed = next.iter().map(|next| HeartbeatKey::derive(next.heartbeat_secret.as_bytes())).collect();
    let config = PoolNodeConfig {
        dir: app.papers.path().to_owned(),
        identity: Arc::clone(&identity),
        times: RaftTimes::default(),
        supports: FeatureLevel::SUPPORTED,
        was_member: file.phase == Phase::Member,
    };
    let node = PoolNode::start(config).await.context("cannot take up the pool state")?;
    if let Some(repaired) = repaired {
        node.report_finding(repaired);
    }
    let (master, engine) = pool::master::handle();
    let (uplinks, inbox) = uplinks::handle::handle();
    let member = Arc::new(Member {
        host: file.host,
        pool: file.pool,
        pool_name: file.pool_name,
        tls: identity.client_config(),
        peers: PeerClient::new(&identity),
        keys: RwLock::new(Arc::new(keys)),
        renewing: tokio::sync::Mutex::default(),
        keys_trouble: Mutex::default(),
        heart_keys: watch::Sender::new(HeartKeys { own, believed }),
        live: Live::default(),
        history: History::default(),
        ear: Arc::default(),
        looked: vms::set_back::looked(&app),
        started: Instant::now(),
        library: app.library.clone(),
        vms_folder: app.config.state_dir.join("vms"),
        node,
        identity,
        master,
        uplinks,
        snmp: Mutex::default(),
        snmp_trouble: Mutex::default(),
        reaches_isolation: Mutex::default(),
        found: Mutex::default(),
        running: Mutex::default(),
    });
    listen(&app, &member).await?;
    tasks(&app, &member, engine, inbox);
    Ok(member)
}

/// Opens the doors for users and for the other members.
async fn listen(app: &Arc<App>, member: &Arc<Member>) -> anyhow::Result<()> {
    let bind = |address: SocketAddr| async move {
        TcpListener::bind(address).await.with_context(|| {
            format!("cannot listen on {address}; is management_address in evd.toml an address of this host, and the port free?")
        })
    };
    let https = bind(app.config.api_address()).await?;
    let peers = serve_peers(member, bind(app.config.peer_address()).await?)?;
    let hosts = Arc::new(PoolHosts::new(member));
    let tls = member.identity.api_server_config();
    let mut running = member.running();
    running.tasks.spawn(http::serve_tls(https, tls, hosts, routes::all(Arc::clone(app))));
    running.peer_servers = vec![peers];
    for address in &app.config.private_addresses {
        running
            .tasks
            .spawn(listen_on_private_link(Arc::clone(member), SocketAddr::new(*address, app.config.peer_port)));
    }
    Ok(())
}

fn serve_peers(member: &Arc<Member>, listener: TcpListener) -> std::io::Result<PeerServer> {
    PeerServer::start(listener, member.identity.server_config(), Arc::new(peer::Handler::new(Arc::downgrade(member))))
}

/// A private link that is down must not keep the host from its pool. Its address can come much later, with the carrier.
async fn listen_on_private_link(member: Arc<Member>, address: SocketAddr) {
    let mut is_logged = false;
    loop {
        match TcpListener::bind(address).await.and_then(|listener| serve_peers(&member, listener)) {
            // It serves until this task is ended.
            Ok(_server) => std::future::pending().await,
            Err(error) if !is_logged => {
                tracing::warn!(%address, %error, "cannot listen on this private link yet; will retry")
            }
            Err(_) => {}
        }
        is_logged = true;
        tokio::time::sleep(BIND_PAUSE).await;
    }
}

/// Everything that runs while this host is a member.
fn tasks(app: &Arc<App>, member: &Arc<Member>, engine: pool::master::Engine, inbox: uplinks::handle::Inbox) {
    let config = &app.config;
    let (targets, quick) = (watch::Sender::new(Targets::new()), watch::Sender::default());
    let addresses = std::iter::once(config.management_address).chain(config.private_addresses.iter().copied());
    let heart = heartbeats::start(&Heart {
        pool: member.pool,
        host: member.host,
        keys: member.heart_keys.subscribe(),
        addresses: addresses.collect(),
        port: config.heartbeat_port,
        targets: targets.subscribe(),
        quick: quick.subscribe(),
        ear: Arc::clone(&member.ear),
        has_twin: member.looked.twin(),
    });
    let mut running = member.running();
    running.heart = heart;
    let tasks = &mut running.tasks;
    let (app, member) = (|| Arc::clone(app), || Arc::clone(member));
    tasks.spawn(master::run(app(), member(), engine));
    tasks.spawn(heartbeat_targets::follow(member(), targets, quick));
    tasks.spawn(consensus_group::reconcile(member()));
    tasks.spawn(isolation::watch(app(), member()));
    tasks.spawn(host_status::watch(app(), member()));
    tasks.spawn(notify::run(app(), member()));
    tasks.spawn(other_pools::watch(member()));
    tasks.spawn(feed::run(app(), member()));
    tasks.spawn(history::keep(member()));
    tasks.spawn(jobs::run(app(), member()));
    tasks.spawn(schedules::run(app(), member()));
    tasks.spawn(journal::run(app(), member()));
    tasks.spawn(snmp::run(app(), member()));
    tasks.spawn(keys::follow(app(), member()));
    tasks.spawn(keys::renew(app(), member()));
    tasks.spawn(web::follow(app(), member()));
    tasks.spawn(audit::mark(app(), member()));
    tasks.spawn(own_record::keep_true(app(), member()));
    tasks.spawn(drills::tend(app(), member()));
    tasks.spawn(own_software::watch(app(), member()));
    tasks.spawn(snapshots::remove_deleted(app(), member()));
    tasks.spawn(snapshot_copies::fetch_lacking(app(), member()));
    tasks.spawn(crate::background::sites::run(app(), member()));
    tasks.spawn(backups::sweep(app(), member()));
    tasks.spawn(paths::watch(member()));
    tasks.spawn(drives::watch(app(), member()));
    tasks.spawn(sensors::watch(app(), member()));
    tasks.spawn(battery::run(member()));
    tasks.spawn(drive_names::follow(member()));
    tasks.spawn(bridges::watch(app(), member()));
    tasks.spawn(scrub_copies::run(app(), member()));
    tasks.spawn(maintenance::run(member()));
    tasks.spawn(own_maintenance::follow(app(), member()));
    let (files, images, copies, exported, known) = (app(), app(), app(), app(), member());
    tasks.spawn(async move { files.unfinished_files.sweep().await });
    tasks.spawn(async move { images.unfinished_images.sweep().await });
    tasks.spawn(async move { copies.images.sweep_copies().await });
    tasks.spawn(async move { exported.exports.sweep(|| known.state()).await });
    tasks.spawn(leases::renew_for_ever(app(), member()));
    tasks.spawn(vms::set_back::watch(app(), member()));
    tasks.spawn(uplinks::run(app(), member(), inbox));
    tasks.spawn(vms::run(app(), member()));
    tasks.spawn(vms::kept::watch(app(), member()));
    tasks.spawn(vms::storages::watch(app(), member()));
}

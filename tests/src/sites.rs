//! A standby site. The pool `office` has `h1`, `h2` and the quorum server, and the pool `depot` has only `h3`.

use std::fs::File;
use std::io::Read;
use std::path::PathBuf;
use std::time::Duration;

use ev_api::pool::JoinToken;
use ev_api::site::{RoundView, SiteVmView, SitesView};
use ev_api::snapshot::SnapshotView;
use ev_lab::{DiskKind, Network};

use crate::{Far, Pool, TestLab, TinyImage, eventually};

const LIMIT: Duration = Duration::from_secs(120);
const VM: &str = Sites::VM;
const LINK_BITS_PER_S: u64 = 20_000_000;
const ROUND_TRIP: Duration = Duration::from_millis(30);

/// Each function panics if a command fails, or a wait lasts too long.
#[derive(Debug, Clone, Copy)]
pub struct Sites<'a> {
    pub lab: &'a TestLab,
    pub pool: Pool<'a>,
}

#[expect(clippy::missing_panics_doc, reason = "the type says it for all")]
impl<'a> Sites<'a> {
    /// The VM that the functions look at.
    pub const VM: &'static str = "shop";

    /// A lab without a quorum server leaves `h2` out of the pools.
    pub fn create(lab: &'a TestLab) -> Self {
        let sites = Self { lab, pool: Pool::of(lab) };
        for (host, name) in [("h1", "office"), ("h3", "depot")] {
            eventually("the pool", LIMIT, || sites.pool.ev(host, &["pool-create", name]));
            sites.ok(host, "pool-set --storage-timeout 30000");
        }
        if lab.plan().node("q1").is_ok() {
            let token: JoinToken = sites.pool.json("h1", &["host-token"]);
            eventually("h2 to join", LIMIT, || sites.pool.ev_with("h2", &token.token, &["host-join"]));
            sites.pool.add_quorum_server("q1");
            sites.pool.wait_for_voters(3);
        }
        sites
    }

    #[track_caller]
    pub fn ok(self, host: &str, line: &str) -> String {
        self.pool.ok(host, &Vec::from_iter(line.split_whitespace()))
    }

    #[track_caller]
    pub fn refused(self, host: &str, line: &str, words: &str) {
        let refusal = self.pool.ev(host, &Vec::from_iter(line.split_whitespace())).expect_err(line);
        assert!(refusal.message.contains(words), "{refusal}");
    }

    #[track_caller]
    pub fn wait_for(self, host: &str, line: &str, words: &str, stands: bool) {
        eventually(words, LIMIT, || {
            let text = self.pool.ev(host, &Vec::from_iter(line.split_whitespace())).map_err(|error| error.message)?;
            if text.contains(words) == stands { Ok(()) } else { Err(text) }
        });
    }

    pub fn create_tiny(self, more: &str) {
        let mut arguments = TinyImage::find().checking_little().create_arguments(VM, "256M", TinyImage::ADDRESS);
        arguments.extend(format!("--host h1 {more}").split_whitespace().map(str::to_owned));
        self.pool.ok("h1", &arguments);
    }

    pub fn address(self, host: &str) -> String {
        self.lab.plan().node(host).unwrap().address(Network::Management).unwrap().to_string()
    }

    /// Gives the depot a link of 20 Mbit/s in each direction, and delays the connections to these ports by 30 ms while the result exists.
    #[must_use]
    pub fn slow_link(self, servers: &[&str], port: u16) -> Vec<Far> {
        self.lab.set_rate("h3", Network::Management, Some(LINK_BITS_PER_S)).unwrap();
        let plan = self.lab.plan();
        let (switch, to_depot) = (plan.switch_namespace(), plan.node("h3").unwrap().port(Network::Management));
        let line = format!(
            "-n {switch} qdisc replace dev {to_depot} root tbf rate {LINK_BITS_PER_S}bit burst 32kb latency 50ms"
        );
        assert!(std::process::Command::new("tc").args(line.split(' ')).status().unwrap().success());
        let clients = |server: &str| if server == "h3" { Far::ALL.to_owned() } else { self.address("h3") };
        servers.iter().map(|server| Far::for_clients(self.lab, &clients(server), (server, port), ROUND_TRIP)).collect()
    }

    /// Makes a token on the other site, and saves it as an editor on Windows does. Returns the command that uses it on `host`.
    pub fn adding(self, host: &str) -> String {
        let (own, other, there) =
            if host == "h3" { ("depot", "office", &["h1", "h2"][..]) } else { ("office", "depot", &["h3"][..]) };
        let (token, file) = (self.ok(there[0], &format!("standby-token {own} --all")), self.token_file(own));
        std::fs::write(&file, format!("\u{feff}{}\r\n", token.trim())).unwrap();
        let addresses: Vec<String> = there.iter().map(|host| self.address(host)).collect();
        format!("standby-add {other} {} --secret-file {}", addresses.join(" "), file.display())
    }

    pub fn token_file(self, site: &str) -> PathBuf {
        self.lab.plan().run_root().join(format!("{site}.token"))
    }

    pub fn add(self, host: &str, more: &str) {
        self.ok(host, &format!("{} {more}", self.adding(host)));
    }

    #[track_caller]
    pub fn wait(self, host: &str, what: &str, fits: impl Fn(&SiteVmView) -> bool) -> SiteVmView {
        eventually(what, LIMIT, || {
            let all: SitesView = self.pool.try_json(host, &["standby-list"]).map_err(|error| error.message)?;
            all.vms.iter().find(|one| one.vm == VM && fits(one)).cloned().ok_or(format!("{all:?}"))
        })
    }

    #[track_caller]
    pub fn first_round(self, host: &str) -> RoundView {
        self.wait(host, "the first round", |one| one.taken.is_some()).last_round.unwrap()
    }

    /// Waits for a state from after this moment.
    #[track_caller]
    pub fn next_round(self, host: &str) -> RoundView {
        let now = jiff::Timestamp::now();
        self.wait(host, "a round", |one| one.taken > Some(now)).last_round.unwrap()
    }

    pub fn states(self, host: &str) -> Vec<SnapshotView> {
        let all: Vec<SnapshotView> = self.pool.json(host, &["snapshot-list", VM]);
        all.into_iter().filter(|one| !one.hosts.is_empty()).collect()
    }

    pub fn folder(self, host: &str) -> PathBuf {
        let plan = self.lab.plan();
        plan.mount_point(plan.node(host).unwrap(), DiskKind::Storage).join(self.pool.vm("h3", VM).uuid.to_string())
    }

    /// Compares the standby's newest state with the source's snapshot, and returns its name.
    #[track_caller]
    pub fn assert_equal(self) -> String {
        let [first, second, copy] = ["h1", "h2", "h3"].map(|host| self.folder(host).join("snapshots"));
        // The next round deletes that snapshot, so all files are opened before any is read.
        let (name, pairs) = eventually("the files of both sites", LIMIT, || {
            let newest = self.states("h3").pop().expect("the standby has a state");
            let id = newest.uuid.to_string();
            let files = std::fs::read_dir(first.join(&id)).or_else(|_| std::fs::read_dir(second.join(&id)))?;
            let open = |file: std::fs::DirEntry| {
                Ok([File::open(file.path())?, File::open(copy.join(&id).join(file.file_name()))?])
            };
            let pairs = files.map(|file| open(file?)).collect::<std::io::Result<Vec<_>>>()?;
            let bytes: u64 = pairs.iter().map(|[file, _]| file.metadata().unwrap().len()).sum();
            if bytes == newest.size_bytes {
                Ok((newest.name, pairs))
            } else {
                Err(std::io::Error::other("files are missing"))
            }
        });
        for pair in pairs {
            let [theirs, ours] = pair.map(|mut file| {
                let mut bytes = Vec::new();
                file.read_to_end(&mut bytes).map(|_| bytes).unwrap()
            });
            assert!(theirs == ours, "{name} differs from its snapshot");
        }
        name
    }

    /// A planned failover of the tiny guest, which has no power button.
    pub fn move_tiny(self, from: &str, to: &str) {
        self.wait_for(from, "standby-list", "current", true);
        self.ok(from, "standby-hand-over shop --yes");
        self.refused(to, "standby-start shop", "has not handed");
        self.ok(from, "vm-force-off shop --wait");
        self.move_vm(from, to);
    }

    /// A planned failover from the site of one host to that of another.
    pub fn move_vm(self, from: &str, to: &str) {
        self.wait_for(from, "standby-list", "current", true);
        self.ok(from, "standby-hand-over --all --yes --wait --timeout 300");
        self.ok(to, "standby-start --all --wait --timeout 120");
    }
}

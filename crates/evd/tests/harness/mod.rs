//! Real daemons on loopback addresses of their own.

use std::net::IpAddr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use ev_api::audit::{AuditNewest, AuditView};
use ev_api::client::{Client, ClientError, Target};
use ev_api::pool::{JoinTokenRequest, JoinedPool, PoolCreate, PoolCreated, PoolJoin, Role, TokenCreate};
use ev_api::routes::{
    AcceptInvitation, CreateHostToken, CreatePool, CreateToken, InviteUser, JoinPool, ListAudit, SetUser, ShowPool,
};
use ev_api::token::{AdminToken, InvitationText};
use ev_api::user::{InvitationAccept, RoleOn, SignedIn, UserSet};
use ev_api::vm::{BootSpec, DiskSpec, VmCreate};
use ev_api::{ApiError, ErrorCode};
use ev_core::authority::Power;
use ev_core::features::FeatureLevel;
use ev_core::ids::{Generation, HostId, VmId};
use ev_core::report::{AmReport, GuestState};
use ev_wire::identity::Identity;

/// How long anything may take that happens by itself.
pub fn patience() -> Duration {
    ev_pace::deadline(Duration::from_secs(30))
}

/// One host: its folder and its daemon. The daemon ends with it.
pub struct Host {
    pub name: String,
    pub address: IpAddr,
    folder: tempfile::TempDir,
    program: PathBuf,
    daemon: Option<Child>,
}

/// Addresses that no other test uses: from this process's number and the host's.
fn address(number: u8) -> IpAddr {
    let [.., high, low] = std::process::id().to_be_bytes();
    format!("127.{}.{high}.{low}", 64 + number).parse().expect("four small numbers")
}

/// The address of servers that a test starts itself. All ports are free there: no other test and no host uses it.
pub fn server_address() -> IpAddr {
    const NO_HOST: u8 = 63;
    address(NO_HOST)
}

impl Host {
    /// Starts a daemon with nothing on its disk. Its AMs are `true`: nothing runs.
    pub fn start(number: u8) -> Self {
        Self::start_as(number, Path::new(env!("CARGO_BIN_EXE_evd")), "")
    }

    /// Starts this program, with more in its configuration.
    pub fn start_as(number: u8, program: &Path, more: &str) -> Self {
        let (name, program, folder) = (format!("host{number}"), program.to_owned(), tempfile::tempdir().unwrap());
        let mut host = Self { name, address: address(number), folder, program, daemon: None };
        let manager = if more.contains("am_program") { "" } else { "am_program = '/bin/true'\n" };
        let config = format!(
            "name = '{}'\nmanagement_address = '{}'\nstate_dir = '{}'\nrun_dir = '{}'\nqemu_user = 'nobody'\n\
             {manager}{more}",
            host.name,
            host.address,
            host.state().display(),
            host.folder.path().join("run").display(),
        );
        std::fs::write(host.folder.path().join("evd.toml"), config).unwrap();
        host.restart();
        host
    }

    pub fn state(&self) -> PathBuf {
        self.folder.path().join("state")
    }

    pub fn socket(&self) -> PathBuf {
        self.folder.path().join("run/evd.sock")
    }

    pub fn process(&self) -> u32 {
        self.daemon.as_ref().expect("it runs").id()
    }

    /// SIGKILL.
    pub fn kill(&mut self) {
        if let Some(mut daemon) = self.daemon.take() {
            daemon.kill().unwrap();
            daemon.wait().unwrap();
        }
    }

    /// Kills the daemon if there is one, starts it and waits until it listens.
    pub fn restart(&mut self) {
        self.kill();
        let _ = std::fs::remove_file(self.socket());
        let log = std::fs::File::options().create(true).append(true).open(self.folder.path().join("log")).unwrap();
        let mut command = Command::new(&self.program);
        command.env("RUST_LOG", format!("{},evd=debug", ev_pool::DEFAULT_LOG_FILTER));
        // No test queries the drives of the real machine. A test can put a stand-in here.
        command.env("EVENKEEL_SMARTCTL", self.state().with_file_name("smartctl"));
        command.env("EVENKEEL_UPSC", self.state().with_file_name("upsc"));
        command.env("EVENKEEL_IPMITOOL", self.state().with_file_name("ipmitool"));
        command.env("EVENKEEL_SENSORS_ROOT", self.state().with_file_name("sensors"));
        command.arg("--config").arg(self.folder.path().join("evd.toml")).stdin(Stdio::null());
        command.stdout(log.try_clone().unwrap()).stderr(log).process_group(0);
        self.daemon = Some(command.spawn().unwrap());
        let start = Instant::now();
        while std::os::unix::net::UnixStream::connect(self.socket()).is_err() {
            assert!(start.elapsed() < patience(), "evd does not come up: {}", self.log());
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    /// Starts the daemon as after a reboot: the run folder is empty.
    pub fn reboot(&mut self) {
        self.kill();
        std::fs::remove_dir_all(self.folder.path().join("run")).unwrap();
        self.restart();
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }

    pub fn local(&self) -> Client {
        Client::new(Target::Local(self.socket()))
    }

    pub fn remote(&self, token: &str) -> Client {
        let address = std::net::SocketAddr::new(self.address, 7411);
        Client::new(Target::Remote { addresses: vec![address], token: token.parse().unwrap() })
    }

    /// With it, the host and its Availability Managers speak to other hosts.
    pub fn identity(&self) -> Identity {
        let papers = self.state().join("pool");
        let [certificate, key, authority] = ["host.pem", "host.key", "authority.pem"].map(|name| papers.join(name));
        Identity::load(&certificate, &key, &authority).unwrap()
    }

    pub async fn create_pool(&self) -> PoolCreated {
        self.create_pool_named("office").await
    }

    pub async fn create_pool_named(&self, name: &str) -> PoolCreated {
        self.local().ask(CreatePool { pool: PoolCreate { name: name.to_owned() } }).await.unwrap()
    }

    pub async fn token(&self) -> String {
        let token = self.local().ask(CreateHostToken { token: JoinTokenRequest { valid_s: 600 } }).await.unwrap();
        token.token
    }

    pub async fn join(&self, token: &str) -> Result<JoinedPool, ClientError> {
        self.local().ask(JoinPool { how: PoolJoin { token: token.to_owned() } }).await
    }

    /// Waits for the election that follows a restart. Before it, the host answers questions and refuses changes.
    pub async fn finds_pool_master(&self) {
        eventually("a pool master", async || self.local().ask(ShowPool {}).await.ok()?.master).await;
    }

    /// Waits until this host knows all that the pool master knows now.
    ///
    /// The pool commits changes without hosts that do not vote, so such a host can be late. It learns changes in their
    /// order. So once it knows the newest token, it knows everything before it.
    pub async fn catches_up_with(&self, master: &Self) {
        let token = TokenCreate { name: "newest".to_owned(), role: Some(Role::Viewer), ..TokenCreate::default() };
        let newest = self.remote(&master.local().ask(CreateToken { token }).await.unwrap().token);
        eventually("the host to know the newest token", async || newest.ask(ShowPool {}).await.ok()).await;
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            eprintln!("--- log of {}\n{}", self.name, self.log());
        }
    }
}

/// A password that the pool accepts.
pub const PASSWORD: &str = "lamp orbit seven mustard";

/// A client of a person who has an invitation and has not signed in.
pub fn stranger(host: &Host, invitation: &InvitationText) -> Client {
    let token = AdminToken::of_stranger(invitation.fingerprint);
    Client::new(Target::Remote { addresses: vec![(host.address, 7411).into()], token })
}

/// Gives a user these roles, and invites the user to set a password.
pub async fn invite(host: &Host, name: &str, roles: &[(Role, Option<&str>)]) -> InvitationText {
    let roles = roles.iter().map(|(role, vm)| RoleOn { role: *role, vm: vm.map(str::to_owned) }).collect();
    host.local().ask(SetUser { name: name.to_owned(), how: UserSet { roles } }).await.unwrap();
    host.local().ask(InviteUser { name: name.to_owned() }).await.unwrap().invitation.parse().unwrap()
}

/// The invited user sets a password, and is signed in.
pub async fn accept(host: &Host, invitation: &InvitationText, password: &str) -> Result<SignedIn, ClientError> {
    let how = InvitationAccept { secret: invitation.secret.clone(), password: password.to_owned(), code: None };
    stranger(host, invitation).ask(AcceptInvitation { how }).await
}

/// Answer and errors of curl, with the head of the answer.
pub async fn curl(arguments: &[&str]) -> String {
    let mut command = tokio::process::Command::new("curl");
    let seconds_max = patience().as_secs().to_string();
    command.args(["--silent", "--show-error", "--include", "--max-time", &seconds_max, "--noproxy", "*"]);
    let output = command.args(arguments).output().await.unwrap();
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

pub fn url(host: &Host, path: &str) -> String {
    format!("https://{}:7411{path}", host.address)
}

/// Asks again while the other host counts as down because it, or this machine, stood still for a moment; a refusal for that reason
/// has changed nothing.
pub async fn while_heard<T>(mut ask: impl AsyncFnMut() -> Result<T, ClientError>) -> Result<T, ClientError> {
    let reasons = ["is down or cut off", "is not online", "no second host online"];
    eventually("the other host to be heard", async || match ask().await {
        Err(ClientError::Api(error)) if reasons.iter().any(|reason| error.message.contains(reason)) => None,
        answer => Some(answer),
    })
    .await
}

/// A small VM with one disk, on whichever host the pool chooses.
pub fn small_vm(name: &str) -> VmCreate {
    VmCreate {
        cpu_model: None,
        name: name.to_owned(),
        vcpus: 1,
        memory_mib: 64,
        uefi: false,
        windows: false,
        boot: BootSpec::Disk,
        disks: vec![DiskSpec::new(1 << 20, None)],
        nics: Vec::new(),
        nic_model: None,
        extras: ev_api::devices::Extras::default(),
        driver_cd: None,
        firmware_image: None,
        host: None,
        start_order: 0,
        labels: Vec::new(),
        start: false,
    }
}

/// What an Availability Manager reports of a new VM that is off.
pub fn report(vm: VmId, host: HostId) -> AmReport {
    AmReport {
        vm,
        host,
        generation: Generation(1),
        power: Power::Off,
        guest: GuestState::Absent,
        disks: Vec::new(),
        accelerator: None,
        level3: None,
        troubles: Vec::new(),
        addresses: Vec::new(),
        inside: None,
        qemu: None,
        snapshots: Vec::new(),
        features: FeatureLevel::SUPPORTED,
    }
}

/// The error that the API answered.
pub fn refusal<T: std::fmt::Debug>(result: Result<T, ClientError>) -> ApiError {
    match result {
        Err(ClientError::Api(error)) => error,
        other => panic!("an answer of the API was expected, not {other:?}"),
    }
}

/// Looks again and again until `found` has something.
pub async fn eventually<T>(what: &str, found: impl AsyncFnMut() -> Option<T>) -> T {
    within(patience(), what, found).await
}

/// The same for what takes its time.
pub async fn within<T>(limit: Duration, what: &str, mut found: impl AsyncFnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(value) = found().await {
            return value;
        }
        assert!(start.elapsed() < limit, "in vain: {what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// The audit trail, once it has a record that is wanted. A host writes a record after it has answered the request.
pub async fn audit_with(host: &Host, is_wanted: impl Fn(&AuditView) -> bool) -> Vec<AuditView> {
    eventually("the record in the audit trail", async || {
        let audit = host.local().ask(ListAudit { which: AuditNewest { newest: 100 } }).await.unwrap();
        audit.iter().any(&is_wanted).then_some(audit)
    })
    .await
}

/// Waits for `work`, and returns how long it took, as the sum of short pauses of this test. If the machine stands still
/// for a moment, that is one pause, however long it is.
pub async fn timed<T>(work: impl Future<Output = T>) -> (T, Duration) {
    const PAUSE: Duration = Duration::from_millis(50);
    let mut took = Duration::ZERO;
    let mut work = std::pin::pin!(work);
    loop {
        match tokio::time::timeout(PAUSE, &mut work).await {
            Ok(value) => return (value, took),
            Err(_) => took += PAUSE,
        }
    }
}

pub fn is_code(error: &ApiError, code: ErrorCode, part: &str) {
    assert_eq!(error.error, code, "{error:?}");
    let all = format!("{} {}", error.message, error.hint.as_deref().unwrap_or_default());
    assert!(all.contains(part), "{part:?} is not in {all:?}");
}

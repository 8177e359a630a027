//! Runs tests and the demo under KVM: `cargo xtask test --kvm` and `cargo xtask demo --kvm`.
//!
//! They use this machine's KVM if that can run ordinary guests. Otherwise each test gets an emulated machine of its own.

mod compiler;
mod emulator;
mod job;
mod machine;

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use self::compiler::BusyCompiler;
use self::job::Job;
use self::machine::Machine;
use crate::junit::{self, Case};
use crate::needs::{self, Need, Test};
use crate::programs::{Build, PROGRAMS};
use crate::run::{target, workspace};
use crate::steps::{heading, readable};
use crate::{setup, speed};

/// A test with this in its name runs while a compiler competes with it for the processors.
const BESIDE_A_COMPILER: &str = "beside_a_compiler";
/// These tests change the whole machine, so each gets an emulated one even if this machine's KVM works.
const ONLY_EMULATED: &str = "kvm::iscsi::";
/// Deadlines of tests are this many times as long in the emulated machine, by its own slow clock.
const EMULATED_SLOWNESS: f64 = 4.0;
/// The last lines of a failed test's output that are shown.
const LINES_SHOWN_MAX: usize = 60;

/// Runs programs under KVM.
#[derive(Debug)]
struct Runner {
    /// `None`: this machine's KVM is used.
    emulated: Option<Machine>,
    slowness: f64,
    /// Hard links to the programs, so that a build during the run does not replace them.
    programs: TempDir,
    /// Has a folder with the logs of each job.
    logs: PathBuf,
}

impl Runner {
    /// `built` is the folder with the programs.
    fn new(built: &Path) -> Result<Self> {
        setup::install_missing(&["dmsetup", "xz-utils"])?;
        let slowness = speed::slowness()?;
        let (emulated, slowness) = match why_not_here() {
            None => {
                eprintln!("    this machine's KVM is used");
                (None, slowness)
            }
            Some(why) => {
                eprintln!(
                    "    an emulated machine is used, because {why}. Its clock is slowed, so its times mean little"
                );
                (Some(Machine::prepare(slowness)?), EMULATED_SLOWNESS)
            }
        };
        // Tests find the guests beside the folder of the programs.
        let programs = tempfile::Builder::new().prefix("kvm-programs-").tempdir_in(target())?;
        fs::create_dir(programs.path().join("deps"))?;
        for name in PROGRAMS.into_iter().chain(["libev_ramtrack.so"]) {
            fs::hard_link(built.join(name), programs.path().join(name)).with_context(|| format!("linking {name}"))?;
        }
        let logs = target().join("kvm-runs").join(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs().to_string());
        Ok(Self { emulated, slowness, programs, logs })
    }

    fn job(&self, name: &str, program: &Path, working_folder: &Path, arguments: &[&str]) -> Result<Job> {
        let linked = self.programs.path().join("deps").join(program.file_name().context("a program has a name")?);
        if !linked.exists() {
            fs::hard_link(program, &linked).with_context(|| format!("linking {}", program.display()))?;
        }
        let folder = self.logs.join(name.replace("::", "-"));
        fs::create_dir_all(&folder)?;
        let mut environment = vec![
            ("EV_TEST_PROGRAMS", self.programs.path().to_string_lossy().into_owned()),
            (ev_pace::SLOWNESS_VARIABLE, self.slowness.to_string()),
        ];
        let passed_on = ["RUST_LOG", job::KILLS_VARIABLE].into_iter();
        environment.extend(passed_on.filter_map(|name| Some((name, std::env::var(name).ok()?))));
        let arguments = arguments.iter().map(|word| (*word).to_owned()).collect();
        Ok(Job { folder, program: linked, arguments, working_folder: working_folder.to_owned(), environment })
    }

    /// Returns whether the job succeeded.
    fn run(&self, job: &Job, output: Stdio) -> Result<bool> {
        if let Some(machine) = &self.emulated {
            return machine.run(job, output);
        }
        let mut bash = Job::with_time_limit("bash");
        bash.arg("-c").arg(format!("exec 2>&1\n{}", job.script(&job.folder)));
        Ok(bash.stdin(Stdio::null()).stdout(output).status().context("starting bash")?.success())
    }

    /// Runs one test, prints its result and what it has printed, and returns whether it passed.
    fn test(&self, name: &str, job: &Job) -> Result<bool> {
        let (path, start) = (job.folder.join("output.log"), Instant::now());
        let compiler = name.contains(BESIDE_A_COMPILER).then(BusyCompiler::start).transpose()?;
        let output = File::create(&path)?.into();
        let ran = if name.starts_with(ONLY_EMULATED) && self.emulated.is_none() {
            Machine::prepare(self.slowness)?.run(job, output)
        } else {
            self.run(job, output)
        };
        compiler.map(BusyCompiler::stop).transpose()?;
        let output = String::from_utf8_lossy(&fs::read(&path)?).into_owned();
        let has_passed = matches!(ran, Ok(true)) && output.contains("test result: ok. 1 passed");
        eprintln!("{} [{:>12}] {name}", if has_passed { "PASS" } else { "FAIL" }, readable(start.elapsed()));
        if has_passed {
            output.lines().filter(|line| is_of_test(line)).for_each(|line| eprintln!("        {line}"));
            return Ok(true);
        }
        let from_panic = output.lines().skip_while(|line| !line.contains("panicked at"));
        from_panic.take(LINES_SHOWN_MAX).for_each(|line| eprintln!("        {line}"));
        ran.err().inspect(|error| eprintln!("        {error:#}"));
        eprintln!("        the whole output and the logs are in {}", job.folder.display());
        Ok(false)
    }
}

/// Whether a test has printed this line, and not the test harness.
fn is_of_test(line: &str) -> bool {
    let of_harness = ["running 1 test", "test result:", "ok"].iter().any(|start| line.starts_with(start));
    !line.trim_matches('.').is_empty() && !of_harness && !line.starts_with("test ")
}

/// Why the tests can't use this machine's KVM. `None`: they can.
fn why_not_here() -> Option<&'static str> {
    if !Path::new("/dev/kvm").exists() {
        Some("this machine has no /dev/kvm")
    } else if Need::Tracking.why_not().is_some() {
        Some("this machine's kernel is too old for Level 3")
    } else if !speed::boots_under_kvm() {
        Some("this machine's KVM does not boot Linux")
    } else if !needs::has_shares() {
        Some("this machine's kernel lacks NFS or SMB")
    } else {
        (!needs::has_vlans()).then_some("this machine's kernel has no VLANs")
    }
}

/// Runs those of these tests that need KVM, VLANs or shares, each although another one has failed.
pub fn test(selected: &[Test]) -> Result<()> {
    let mut tests = selected.to_vec();
    tests.retain(|test| needs::need_of(&test.name).is_some_and(Need::is_for_kvm));
    ensure!(!tests.is_empty(), "none of the selected tests needs KVM, VLANs or shares: run them without --kvm");
    let mut cases = Vec::new();
    each(&tests, |_, case| {
        cases.push(case);
        junit::keep("kvm", &junit::report("kvm", &cases))
    })?;
    let failed = cases.iter().filter(|case| !case.has_passed).count();
    eprintln!("{} passed, {failed} failed", tests.len() - failed);
    ensure!(failed == 0, "{failed} tests failed under KVM");
    Ok(())
}

/// Runs these tests, and gives each one to `take` when it has ended.
pub fn each(tests: &[Test], mut take: impl FnMut(&Test, Case) -> Result<()>) -> Result<()> {
    if tests.is_empty() {
        return Ok(());
    }
    // A build of the tests lacks each program whose package has only unit tests.
    let runner = Runner::new(&Build::Shared.programs(&[])?)?;
    let job =
        |test: &Test| runner.job(&test.name, &test.program, &test.folder, &["--exact", &test.name, "--nocapture"]);
    let jobs = tests.iter().map(job).collect::<Result<Vec<_>>>()?;
    heading(&format!("running {} tests under KVM; their logs are kept in {}", tests.len(), runner.logs.display()));
    tests.iter().zip(&jobs).try_for_each(|(test, job)| {
        let start = Instant::now();
        let has_passed = runner.test(&test.name, job)?;
        take(test, Case { name: test.name.clone(), took: start.elapsed(), has_passed })
    })
}

/// Runs the demo's program, which is in `built`, with these arguments.
pub fn demo(built: &Path, arguments: &[&str]) -> Result<()> {
    let runner = Runner::new(built)?;
    let job = runner.job("demo", &built.join("ev-demo"), workspace(), arguments)?;
    heading("running two hosts, a quorum server, a guest under KVM and a client while hosts die");
    ensure!(runner.run(&job, Stdio::inherit())?, "the demo failed: its logs are in {}", job.folder.display());
    Ok(())
}

/// Runs a program under KVM, and returns what it has printed. `built` is the folder with the product's programs.
pub fn printed(built: &Path, program: &Path, arguments: &[&str]) -> Result<String> {
    let runner = Runner::new(built)?;
    let job = runner.job("bench", program, workspace(), arguments)?;
    let path = job.folder.join("output.log");
    heading("measuring under KVM");
    ensure!(runner.run(&job, File::create(&path)?.into())?, "the measuring failed: see {}", path.display());
    Ok(String::from_utf8_lossy(&fs::read(&path)?).into_owned())
}

/// A command for a program that gets a `/dev/kvm` of its own, which QEMU's user may open. This machine's stays as it is.
pub fn with_open_device(program: &Path) -> Command {
    with_own_device("0666", program)
}

/// A command for tests and benchmarks. If this machine's KVM can't boot Linux, they get a `/dev/kvm` that QEMU's user may not open.
///
/// Otherwise each `evd` and each Availability Manager would try that KVM, which can cost ten seconds of a processor.
pub fn without_useless_device(program: &Path) -> Command {
    static IS_USELESS: LazyLock<bool> = LazyLock::new(|| {
        let may_be_opened = |device: fs::Metadata| device.mode() & 0o066 != 0;
        fs::metadata("/dev/kvm").is_ok_and(may_be_opened) && !speed::boots_under_kvm()
    });
    if *IS_USELESS { with_own_device("0600", program) } else { Command::new(program) }
}

fn with_own_device(mode: &str, program: &Path) -> Command {
    let script = format!(
        "mount -t tmpfs none /mnt; cp -a /dev/kvm /mnt/kvm; chmod {mode} /mnt/kvm; mount --bind /mnt/kvm /dev/kvm; umount /mnt; \
         exec \"$@\""
    );
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-ec", &script, "sh"]).arg(program);
    command
}

//! Reports progress, and ends the program when the work stalls or evd has gone.
//!
//! Only children touch the target, and the end never depends on them. So a hanging mount can't hold this program.

use std::io::{self, Write};
use std::process::{Child, Command, ExitStatus};
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU64, Ordering::SeqCst};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, thread};

use ev_backup::order::{Answer, Cause, Said, Step};
use rustix::process::{Pid, Signal, kill_process};

use crate::failure::{Result, fail};

const TICK: Duration = Duration::from_millis(250);
/// The time in which an interrupted restic can remove its lock. Then it is killed.
const GRACE: Duration = Duration::from_secs(2);
/// restic 0.18 can hang when it is interrupted, after it has removed its lock. If the work continues, restic is killed after this time.
const INTERRUPTED_MAX: Duration = Duration::from_secs(4);
/// Less traffic of a child is no progress, because it also renews its lock and repeats requests.
const TRAFFIC_MIN_BYTES: u64 = 64 << 10;

static CHILD: AtomicI32 = AtomicI32::new(0);
/// When the present child was interrupted.
static INTERRUPTED: Mutex<Option<Instant>> = Mutex::new(None);
static HAS_MOVED: AtomicBool = AtomicBool::new(false);
static DONE_BYTES: AtomicU64 = AtomicU64::new(0);
static TOTAL_BYTES: AtomicU64 = AtomicU64::new(0);
static STEP: Mutex<Step> = Mutex::new(Step::Working);
/// The key file that restic tries first.
static KEY_HINT: Mutex<Option<String>> = Mutex::new(None);
/// Held for each line of output, and for ever by the thread that ends the program.
static SPEAKER: Mutex<()> = Mutex::new(());

pub fn expect(bytes: u64) {
    TOTAL_BYTES.fetch_add(bytes, SeqCst);
}

pub fn advance(bytes: u64) {
    DONE_BYTES.fetch_add(bytes, SeqCst);
    beat();
}

/// A change of the step is progress.
pub fn set_step(step: Step) {
    if std::mem::replace(&mut *held(&STEP), step.clone()) != step {
        beat();
    }
}

pub fn set_key_hint(name: String) {
    *held(&KEY_HINT) = Some(name);
}

fn held<T>(value: &Mutex<T>) -> MutexGuard<'_, T> {
    value.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Notes progress that has no size.
pub fn beat() {
    HAS_MOVED.store(true, SeqCst);
}

/// A command that Linux kills when this program ends. Only the main thread may start it.
pub fn command(program: &str) -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig=KILL", program]).env_clear().env("PATH", search_path());
    command.envs(held(&KEY_HINT).iter().map(|name| ("RESTIC_KEY_HINT", name)));
    command
}

pub fn search_path() -> String {
    std::env::var("PATH").unwrap_or_else(|_| "/usr/sbin:/usr/bin".to_owned())
}

pub fn spawn(command: &mut Command) -> io::Result<Child> {
    let _not_ending = SPEAKER.lock();
    *held(&INTERRUPTED) = None;
    command.spawn().inspect(|child| CHILD.store(Pid::from_child(child).as_raw_pid(), SeqCst))
}

pub fn wait(child: &mut Child) -> io::Result<ExitStatus> {
    CHILD.store(0, SeqCst);
    child.wait().inspect(|_| beat())
}

pub fn interrupt_child() {
    held(&INTERRUPTED).get_or_insert_with(Instant::now);
    signal_child(Signal::INT);
}

pub fn kill_child() {
    signal_child(Signal::KILL);
}

fn signal_child(signal: Signal) {
    if let Some(pid) = Pid::from_raw(CHILD.load(SeqCst)) {
        let _ = kill_process(pid, signal);
    }
}

pub fn start(stall: Duration) {
    thread::spawn(|| {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        end(fail(Cause::Other, "the work was cancelled"))
    });
    thread::spawn(move || {
        watch(stall);
        end(fail(Cause::Stalled, format!("the work has made no progress for {} s", stall.as_secs())))
    });
}

fn watch(stall: Duration) {
    // A child that uses half a percent of a processor is computing.
    let busy_centiseconds = (stall.as_secs() / 2).max(5);
    let (mut since, mut before, mut reported) = (Instant::now(), (0, 0), (0, Step::Working));
    while since.elapsed() <= stall {
        thread::sleep(TICK);
        if let Some(since) = *held(&INTERRUPTED)
            && since.elapsed() > INTERRUPTED_MAX
        {
            kill_child();
        }
        let now = activity().unwrap_or(before);
        let is_active = now.0.abs_diff(before.0) >= TRAFFIC_MIN_BYTES || now.1.abs_diff(before.1) >= busy_centiseconds;
        if HAS_MOVED.swap(false, SeqCst) || is_active {
            (since, before) = (Instant::now(), now);
        }
        let (done_bytes, step) = (DONE_BYTES.load(SeqCst), held(&STEP).clone());
        if (done_bytes, &step) != (reported.0, &reported.1) {
            reported = (done_bytes, step.clone());
            let _turn = SPEAKER.lock();
            say(&Said::Progress { done_bytes, total_bytes: TOTAL_BYTES.load(SeqCst).max(done_bytes), step });
        }
    }
}

/// The bytes that the child has read and written, and its processor time in centiseconds.
fn activity() -> Option<(u64, u64)> {
    let read = |name| fs::read_to_string(format!("/proc/{}/{name}", CHILD.load(SeqCst))).ok();
    let sum_of_two = |text: &str, skipped| {
        text.split_whitespace().skip(skipped).filter_map(|word| word.parse::<u64>().ok()).take(2).sum()
    };
    Some((sum_of_two(&read("io").unwrap_or_default(), 0), sum_of_two(&read("stat")?, 13)))
}

fn say(said: &Said) {
    let _ = writeln!(io::stdout(), "{}", serde_json::to_string(said).expect("an answer has only texts and numbers"));
}

pub fn end(outcome: Result<Answer>) -> ! {
    let _last_turn = SPEAKER.lock();
    interrupt_child();
    let start = Instant::now();
    while CHILD.load(SeqCst) != 0 && start.elapsed() < GRACE {
        thread::sleep(TICK);
    }
    let code = i32::from(outcome.is_err());
    say(&outcome.map_or_else(Said::Failed, Said::Done));
    std::process::exit(code)
}

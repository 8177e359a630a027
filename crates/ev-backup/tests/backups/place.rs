//! A folder with a disk and a repository, and the program that works on them.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use ev_backup::order::{Answer, Base, Failure, Flaw, Order, Said, Step, Survey, Target, Work};

pub const MIB: u64 = 1 << 20;
pub const SUMMARY: &str = "{\"name\": \"Büro, 100 %\"}\n";
pub const KEY: &str = "a key with spaces";

/// The test's current folder, which is on XFS.
#[derive(Clone)]
pub struct Place {
    pub target: Target,
    pub cache: PathBuf,
    pub stall_s: u64,
    /// What the pool knows of the target.
    pub has_damage: bool,
    random: blake3::OutputReader,
    /// The backups so far. The file `copy-<place>` has the content of each.
    pub ids: Vec<String>,
}

/// Runs a test in namespaces of its own, for mounts and for the network.
///
/// It runs with the restic of Debian 12, and then with that of Debian 13. `EVENKEEL_RESTIC=12` or `13` selects one.
pub fn with_place(test: impl FnOnce(Place)) {
    if !ev_testkit::is_second_run() {
        let script = "truncate -s 4G image; mkfs.xfs -q -m reflink=1 image; mkdir 'x fs'; mount -o loop image 'x fs'; \
                      cd 'x fs'; unshare --net \"$@\"";
        let newer = format!(
            "mount --bind '{}' \"$(command -v restic)\"",
            unpacked("restic-of-debian-13/usr/bin/restic").display()
        );
        let all = [("12", "true"), ("13", newer.as_str())];
        let chosen = std::env::var("EVENKEEL_RESTIC").ok();
        let chosen = chosen.map(|debian| all.into_iter().find(|one| one.0 == debian).expect("it is 12 or 13"));
        for (_, choice) in chosen.map_or(all.to_vec(), |one| vec![one]) {
            ev_testkit::run_again(tempfile::tempdir().unwrap().path(), &format!("{choice}; restic version; {script}"));
        }
        return;
    }
    shell("ip link set lo up; truncate -s 33555000 disk");
    let seed = std::env::var("EVENKEEL_SEED").unwrap_or_else(|_| std::process::id().to_string());
    eprintln!("EVENKEEL_SEED={seed}");
    let location = path("repository").display().to_string();
    let target = Target { location, key: KEY.to_owned(), ..Target::default() };
    let random = blake3::Hasher::new().update(seed.as_bytes()).finalize_xof();
    let stall_s = ev_pace::deadline(Duration::from_secs(60)).as_secs();
    test(Place { target, cache: path("cache"), stall_s, has_damage: false, random, ids: Vec::new() });
}

/// Something that xtask has put into the build folder.
pub fn unpacked(name: &str) -> PathBuf {
    let program = std::env::current_exe().unwrap();
    let found = program.ancestors().map(|folder| folder.join(name)).find(|path| path.exists());
    found.unwrap_or_else(|| panic!("{name} is missing: run `cargo xtask setup`"))
}

/// The command that writes files of a repository without restic.
pub fn craft(folder: &str) -> String {
    format!("python3 '{}/tests/backups/craft.py' '{folder}'", env!("CARGO_MANIFEST_DIR"))
}

pub fn path(name: &str) -> PathBuf {
    std::path::absolute(name).unwrap()
}

pub fn disk(name: &str) -> BTreeMap<String, PathBuf> {
    [("disk-0".to_owned(), path(name))].into()
}

/// In the script, plain restic uses the folder `repository`.
#[track_caller]
pub fn shell(script: &str) -> String {
    let settings = [("RESTIC_REPOSITORY", "repository"), ("RESTIC_PASSWORD", KEY), ("RESTIC_CACHE_DIR", "plain-cache")];
    let output = Command::new("sh").args(["-ec", script]).envs(settings).output().unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

#[track_caller]
pub fn wait_until(mut condition: impl FnMut() -> bool) {
    let end = Instant::now() + ev_pace::deadline(Duration::from_secs(60));
    while !condition() {
        assert!(Instant::now() < end, "the condition has not come true");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// A program that is killed when this is dropped.
pub struct Running(pub Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Running {
    pub fn outcome(self) -> Result<Answer, Failure> {
        self.follow(|_, _| {})
    }

    /// Gives the bytes and the step of each report of progress to `watch`.
    pub fn follow(mut self, mut watch: impl FnMut(u64, Step)) -> Result<Answer, Failure> {
        let mut outcome = None;
        for line in BufReader::new(self.0.stdout.take().unwrap()).lines().map(Result::unwrap) {
            match serde_json::from_str(&line).unwrap() {
                Said::Done(answer) => outcome = Some(Ok(answer)),
                Said::Failed(failure) => outcome = Some(Err(failure)),
                Said::Progress { done_bytes, step, .. } => {
                    watch(done_bytes, step);
                    continue;
                }
            }
            eprintln!("{line:.2000}");
        }
        outcome.expect("the program has ended without an answer")
    }
}

impl Place {
    pub fn start(&self, work: Work) -> Running {
        let order = Order { target: self.target.clone(), cache: self.cache.clone(), stall_s: self.stall_s, work };
        let other = std::env::var_os("EV_TEST_PROGRAMS").map(|folder| PathBuf::from(folder).join("ev-backup"));
        let mut command = Command::new(other.unwrap_or_else(|| env!("CARGO_BIN_EXE_ev-backup").into()));
        command.env("EVENKEEL_BACKUP_NICE", "0").stdin(Stdio::piped()).stdout(Stdio::piped());
        let running = Running(command.spawn().unwrap());
        writeln!(running.0.stdin.as_ref().unwrap(), "{}", serde_json::json!(order)).unwrap();
        running
    }

    pub fn run(&self, work: Work) -> Result<Answer, Failure> {
        self.start(work).outcome()
    }

    /// Makes the repository. In a folder it gets a cheap key file, which saves half a second in each call of restic.
    pub fn create(&self) {
        if self.target.location.starts_with('/') {
            shell(&format!("{} repository '{KEY}'", craft(&self.target.location)));
        } else {
            assert!(matches!(self.run(Work::Open { create: true }), Ok(Answer::Opened { is_new: true, .. })));
        }
    }

    /// Makes the repository, and a first backup of 12 MiB.
    pub fn begin(&mut self) {
        self.create();
        self.write(0, 12 * MIB);
        self.store().unwrap();
    }

    pub fn below(&mut self, limit: u64) -> u64 {
        let mut bytes = [0; 8];
        self.random.fill(&mut bytes);
        u64::from_le_bytes(bytes) % limit
    }

    pub fn write(&mut self, offset: u64, bytes: u64) {
        let mut data = vec![0; bytes.try_into().unwrap()];
        self.random.fill(&mut data);
        File::options().write(true).open("disk").unwrap().write_all_at(&data, offset).unwrap();
    }

    /// Copies the disk, and returns the work that stores the copy. The backup's time is its place in `ids`.
    pub fn next_backup(&self) -> Work {
        let next = self.ids.len();
        shell(&format!("cp --reflink=always disk copy-{next}"));
        Work::Store {
            vm: "web, 01".to_owned(),
            unix_ms: next.try_into().unwrap(),
            summary: SUMMARY.to_owned(),
            description: format!("backup {next}"),
            files: disk(&format!("copy-{next}")),
            base: self.ids.last().map(|id| Base { id: id.clone(), files: disk(&format!("copy-{}", next - 1)) }),
            has_damage: self.has_damage,
            pool: Some("first pool".to_owned()),
            sizes: BTreeMap::new(),
        }
    }

    /// Returns the whole MiB that were read.
    pub fn store(&mut self) -> Result<u64, Failure> {
        let Answer::Stored { id, read_bytes, can_be_base: true, .. } = self.run(self.next_backup())? else { panic!() };
        self.ids.push(id);
        Ok(read_bytes / MIB)
    }

    /// The backups, each with the number of its copy.
    pub fn list(&self) -> Vec<(String, usize)> {
        let Ok(Answer::Listed(all)) = self.run(Work::List) else { panic!() };
        assert!(all.iter().all(|listed| listed.vm == "web, 01" && listed.summary == SUMMARY));
        all.into_iter().map(|listed| (listed.id, listed.unix_ms.try_into().unwrap())).collect()
    }

    pub fn survey(&self, is_proof: bool) -> Survey {
        let Ok(Answer::Surveyed(survey)) = self.run(Work::Survey { is_proof }) else { panic!() };
        survey
    }

    /// The flaw of each backup in the target, the oldest first.
    pub fn flaws(&self) -> Vec<Option<Flaw>> {
        self.survey(true).backups.iter().map(|listed| listed.flaw).collect()
    }

    /// The file of a backup's seal.
    pub fn seal(&self, place: usize) -> String {
        let found = shell(&format!("restic snapshots --no-lock --json --tag evenkeel-seals={}", self.ids[place]));
        let found: serde_json::Value = serde_json::from_str(&found).unwrap();
        format!("repository/snapshots/{}", found[0]["id"].as_str().unwrap())
    }

    /// Panics if the restored disk differs from the copy.
    pub fn restore_as(&self, id: &str, copy: usize) -> Result<(), Failure> {
        let _ = fs::remove_file("restored");
        let answer = self.run(Work::Restore { id: id.to_owned(), files: disk("restored") })?;
        assert!(matches!(answer, Answer::Described { description, .. } if description == format!("backup {copy}")));
        assert_eq!(shell("stat -c %s restored"), shell(&format!("stat -c %s copy-{copy}")));
        shell(&format!("qemu-img compare -f raw -F raw restored copy-{copy}"));
        Ok(())
    }

    pub fn restore(&self, place: usize) -> Result<(), Failure> {
        self.restore_as(&self.ids[place], place)
    }

    pub fn forget(&self, place: usize, kept: usize) -> Result<Answer, Failure> {
        self.run(Work::Forget {
            ids: vec![self.ids[place].clone()],
            kept: vec![self.ids[kept].clone()],
            remains: Vec::new(),
        })
    }
}

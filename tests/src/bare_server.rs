//! An emulated server with UEFI, Secure Boot and a TPM, which boots from the installer image.
//!
//! A test uses its keyboard and reads its screen. It also has a shell on a serial port. systemd gets the unit for that shell from the
//! firmware's tables, so the image under test is the one that users get.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

use ev_lab::Lab;
use serde_json::json;
use tempfile::TempDir;

use crate::guests::{packaged, programs};
use crate::monitored::MonitoredQemu;
use crate::wait::eventually;

/// Longest boot, command or step of an installation.
const LIMIT: Duration = Duration::from_secs(1_800);
/// Each look at the screen takes time from the emulated processor.
const LOOK_PAUSE: Duration = Duration::from_millis(1_500);
const SHELL: [(&str, &str); 2] = [
    ("unit-dropin.sysinit.target", "[Unit]\nWants=test-shell.service\n"),
    (
        "extra-unit.test-shell.service",
        "[Unit]\nDefaultDependencies=no\nAfter=local-fs.target\n[Service]\nEnvironment=LC_ALL=C.UTF-8\nUser=root\n\
         ExecStart=/bin/sh -c 'exec <>/dev/ttyS1 >&0 2>&0; stty raw -echo; echo; echo SHELL-READY; cat | sh'\n",
    ),
];

/// How the installer image is attached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Medium {
    Stick,
    Cd,
}

#[derive(Debug)]
pub struct BareServer<'a> {
    lab: &'a Lab,
    number: u8,
    folder: TempDir,
    drives: Vec<String>,
    pub medium: Option<Medium>,
    /// Each name is another chip. `None`: the server has no TPM.
    pub tpm: Option<&'static str>,
    pub adapters: u8,
    running: Option<Running>,
}

#[derive(Debug)]
struct Running {
    qemu: MonitoredQemu,
    shell: BufReader<UnixStream>,
    tpm: Option<Child>,
}

fn run(command: &mut Command) {
    let output = command.output().expect("the program is installed");
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
}

impl<'a> BareServer<'a> {
    /// The first adapter of each server is on one switch. The lab's client has 192.0.2.200 there.
    ///
    /// # Panics
    /// If OVMF is missing.
    pub fn new(lab: &'a Lab, number: u8) -> Self {
        let script = format!(
            "ip link add site type bridge && ip address add 192.0.2.200/24 dev site; ip link set site up
            ip tuntap add server{number} mode tap && ip link set server{number} master site up"
        );
        run(lab.command("client", "sh").expect("the client is on").args(["-c", &script]));
        let folder = tempfile::tempdir_in("/var/tmp").expect("a folder");
        fs::copy("/usr/share/OVMF/OVMF_VARS_4M.ms.fd", folder.path().join("variables")).expect("OVMF is installed");
        let (medium, tpm) = (Some(Medium::Stick), Some("own"));
        Self { lab, number, folder, drives: Vec::new(), medium, tpm, adapters: 1, running: None }
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Adds an empty drive, and returns its file. The first one is an NVMe drive.
    ///
    /// # Panics
    /// If the file can't be made.
    pub fn add_drive(&mut self, serial: &str, mib: u64) -> PathBuf {
        File::create(self.file(serial)).and_then(|file| file.set_len(mib << 20)).expect("a sparse file");
        self.drives.push(serial.to_owned());
        self.file(serial)
    }

    /// Plugs in a second stick with this answer file, as Notepad saves it.
    ///
    /// # Panics
    /// If `mtools` is missing.
    pub fn give_answers(&self, text: &str) {
        let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let bytes: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        fs::write(self.file("text"), bytes).expect("a file");
        let script = "rm -f answers; mkfs.vfat -C answers 8192; mcopy -i answers text ::Evenkeel.toml.txt";
        run(Command::new("sh").args(["-ec", script]).current_dir(&self.folder));
    }

    /// Returns when Linux has booted. A restart ends QEMU: see [`Self::restart`].
    ///
    /// # Panics
    /// If it does not boot.
    pub fn switch_on(&mut self) {
        let _absent_is_fine = ["shell", "tpm"].map(|name| fs::remove_file(self.file(name)));
        let listener = UnixListener::bind(self.file("shell")).expect("a socket");
        let tpm = self.tpm.map(|chip| self.start_tpm(chip));
        let qemu = MonitoredQemu::start(&mut self.qemu());
        let stream = listener.accept().expect("QEMU has connected").0;
        stream.set_read_timeout(Some(ev_pace::deadline(LIMIT))).expect("a limit");
        self.running = Some(Running { qemu, shell: BufReader::new(stream), tpm });
        self.read_until("SHELL-READY").expect("Linux boots");
    }

    fn start_tpm(&self, chip: &str) -> Child {
        let state = format!("tpm-{chip}");
        if fs::create_dir(self.file(&state)).is_ok() {
            // The firmware hashes the kernel once for each bank, and four banks take it a minute.
            run(Command::new("swtpm_setup")
                .args(["--tpm2", "--pcr-banks", "sha256", "--tpmstate"])
                .arg(self.file(&state)));
        }
        let mut swtpm = self.lab.command("client", "swtpm").expect("the client is on");
        swtpm.args(["socket", "--tpm2", "--tpmstate", &format!("dir={state}"), "--ctrl", "type=unixio,path=tpm"]);
        let child = swtpm.current_dir(&self.folder).spawn().expect("swtpm is installed");
        eventually("the TPM", Duration::from_secs(30), || fs::metadata(self.file("tpm")));
        child
    }

    /// With a processor of Intel, Linux would flush its page tables at each system call, which is slow under emulation.
    /// The only processor can't run guests under KVM (ADR 57). A Linux with slowed clocks would feed the chipset's watchdog too late.
    fn qemu(&self) -> Command {
        let mut words = String::from(
            "-nodefaults -no-reboot -action watchdog=none -display none -machine q35,smm=on -accel tcg -cpu qemu64,svm=off -m 2048 \
             -global driver=cfi.pflash01,property=secure,value=on -device VGA -device virtio-rng-pci -device qemu-xhci \
             -drive if=pflash,format=raw,readonly=on,file=/usr/share/OVMF/OVMF_CODE_4M.secboot.fd \
             -drive if=pflash,format=raw,file=variables -serial file:firmware.log -serial unix:shell -monitor unix:monitor,server=on,wait=off",
        );
        let mut add = |more: String| words += &format!(" {more}");
        for (index, serial) in self.drives.iter().enumerate() {
            let device = if index == 0 { "nvme,bootindex=2" } else { "virtio-blk-pci" };
            add(format!("-drive if=none,id=d{index},format=raw,cache=unsafe,discard=unmap,file={serial}"));
            add(format!("-device {device},drive=d{index},serial={serial}"));
        }
        for index in 0..self.adapters {
            let cable = if index == 0 {
                format!("tap,ifname=server{},script=no,downscript=no", self.number)
            } else {
                "hubport,hubid=0".to_owned()
            };
            let mac = format!("52:54:00:00:{index:02x}:{:02x}", self.number);
            add(format!("-netdev {cable},id=n{index} -device virtio-net-pci,netdev=n{index},romfile=,mac={mac}"));
        }
        if self.tpm.is_some() {
            add("-chardev socket,id=tpm,path=tpm -tpmdev emulator,id=tpm,chardev=tpm -device tpm-tis,tpmdev=tpm"
                .to_owned());
        }
        if self.file("answers").exists() {
            add("-drive if=none,id=answers,format=raw,file=answers -device usb-storage,drive=answers,removable=on"
                .to_owned());
        }
        if let Some(medium) = self.medium {
            let image = packaged(concat!("evenkeel_", env!("CARGO_PKG_VERSION"), ".iso"));
            let _exists_already = std::os::unix::fs::symlink(image, self.file("image"));
            let device = if medium == Medium::Stick { "usb-storage,removable=on" } else { "ide-cd" };
            add(format!(
                "-drive if=none,id=image,format=raw,readonly=on,file=image -device {device},drive=image,bootindex=1"
            ));
        }
        for (name, text) in SHELL {
            fs::write(self.file(name), format!("io.systemd.credential:systemd.{name}={text}")).expect("a file");
            add(format!("-smbios type=11,path={name}"));
        }
        let program = ev_testkit::qemu_10().with_file_name("qemu-system-x86_64");
        let mut qemu = self.lab.command("client", program.to_str().expect("it is text")).expect("the client is on");
        qemu.args(words.split_whitespace()).current_dir(&self.folder);
        qemu
    }

    /// The server loses what it has not written to its drives.
    pub fn cut_power(&mut self) {
        if let Some(Running { qemu, tpm: Some(mut tpm), .. }) = self.running.take() {
            drop(qemu);
            let _has_ended = tpm.kill().and_then(|()| tpm.wait());
        }
    }

    /// Waits until the server restarts, and until it has booted again.
    ///
    /// # Panics
    /// If it does not restart. The message has its screen.
    pub fn restart(&mut self) {
        let mut last = String::new();
        eventually("a restart", LIMIT, || {
            std::thread::sleep(LOOK_PAUSE * 4);
            let Some(screen) = self.screen() else { return Ok(()) };
            assert!(!screen.contains("has failed") && !screen.contains("can't be used"), "{screen}");
            last = screen;
            Err(last.clone())
        });
        self.cut_power();
        self.switch_on();
    }

    fn running(&mut self) -> &mut Running {
        self.running.as_mut().expect("the server is on")
    }

    /// Returns the lines before the one that begins with `mark`, and the rest of that line. `None`: QEMU has ended.
    fn read_until(&mut self, mark: &str) -> Option<(String, String)> {
        let mut text = String::new();
        loop {
            let mut line = Vec::new();
            match self.running().shell.read_until(b'\n', &mut line) {
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock && !std::thread::panicking() => {
                    self.take_picture("hung");
                    panic!("server {} hangs, after: {text}", self.number)
                }
                Ok(0) | Err(_) => return None,
                Ok(_) => {}
            }
            let line = String::from_utf8_lossy(&line);
            match line.strip_prefix(mark) {
                Some(rest) => return Some((text.trim().to_owned(), rest.trim().to_owned())),
                None => text += &line,
            }
        }
    }

    fn ask(&mut self, script: &str) -> Option<Result<String, String>> {
        // With a pipe as their output, programs use no pager and no colours.
        let line = format!(
            "(echo; echo SHELL-BEGIN; (\n{script}\n); status=$?; echo; echo SHELL-END $status) </dev/null 2>&1 | cat\n"
        );
        self.running().shell.get_mut().write_all(line.as_bytes()).ok()?;
        self.read_until("SHELL-BEGIN")?;
        let (text, status) = self.read_until("SHELL-END")?;
        Some(if status == "0" { Ok(text) } else { Err(text) })
    }

    /// Runs shell commands as root, and returns what they have printed.
    ///
    /// # Errors
    /// The last command has failed.
    ///
    /// # Panics
    /// If the server is off.
    pub fn run(&mut self, script: &str) -> Result<String, String> {
        self.ask(script).expect("the server is running")
    }

    /// # Panics
    /// If the last command fails.
    #[track_caller]
    pub fn ok(&mut self, script: &str) -> String {
        match self.run(script) {
            Ok(said) => said,
            Err(said) => panic!("`{script}` failed on server {}: {said}", self.number),
        }
    }

    /// The text on the screen, with one space between all words.
    fn screen(&mut self) -> Option<String> {
        let text = self.ask("tr -s ' ' </dev/vcs1")?.unwrap_or_else(|error| error);
        Some(text.split_whitespace().collect::<Vec<_>>().join(" "))
    }

    /// Waits until the screen has these words, and returns all of its text.
    ///
    /// # Panics
    /// If they don't appear, or an installation fails.
    #[track_caller]
    pub fn sees(&mut self, words: &str) -> String {
        eventually(&format!("{words:?} on the screen of server {}", self.number), LIMIT, || {
            let screen = self.screen().expect("the server is running");
            if screen.contains(words) {
                return Ok(screen);
            }
            assert!(!screen.contains("installation has failed"), "{screen}");
            std::thread::sleep(LOOK_PAUSE);
            Err(screen)
        })
    }

    /// Presses keys together. They have QEMU's names.
    pub fn press(&mut self, keys: &[&str]) {
        let keys: Vec<_> = keys.iter().map(|key| json!({ "type": "qcode", "data": key })).collect();
        self.running().qemu.ask("send-key", &json!({ "keys": keys, "hold-time": 30 }));
        std::thread::sleep(Duration::from_millis(120));
    }

    /// Waits for a question on the screen, types the answer, and presses Enter.
    #[track_caller]
    pub fn answer(&mut self, question: &str, answer: &str) {
        self.sees(question);
        for letter in answer.chars() {
            let named = [(' ', "spc"), ('.', "dot"), ('/', "slash"), ('-', "minus")];
            let name = named.iter().find(|(own, _)| *own == letter).map(|(_, name)| *name);
            self.press(&[name.unwrap_or(&letter.to_string())]);
        }
        self.press(&["ret"]);
    }

    /// Saves the screen in `target/installer-screens`, for people to look at.
    ///
    /// # Panics
    /// If the file can't be written.
    pub fn take_picture(&mut self, name: &str) {
        let folder = programs().with_file_name("installer-screens");
        fs::create_dir_all(&folder).expect("a folder");
        self.running()
            .qemu
            .ask("screendump", &json!({ "filename": folder.join(format!("{name}.png")), "format": "png" }));
    }

    /// Copies files into `/var/tmp` by SSH, as root with this password.
    ///
    /// # Panics
    /// If SSH refuses.
    pub fn receive(&self, address: &str, password: &str, files: &[&Path]) {
        let script = "printf '#!/bin/sh\necho \"$PASSWORD\"' >askpass; chmod +x askpass
            SSH_ASKPASS=$PWD/askpass SSH_ASKPASS_REQUIRE=force scp -F none -o PubkeyAuthentication=no \
                -o UserKnownHostsFile=known -o StrictHostKeyChecking=accept-new \"$@\" root@$0:/var/tmp";
        let mut shell = self.lab.command("client", "sh").expect("the client is on");
        run(shell.args(["-ec", script, address]).args(files).env("PASSWORD", password).current_dir(&self.folder));
    }
}

impl Drop for BareServer<'_> {
    fn drop(&mut self) {
        if let Some(running) = self.running.as_ref().filter(|_| std::thread::panicking()) {
            let _has_ended = running.shell.get_ref().set_read_timeout(Some(Duration::from_secs(60)));
            let journal = self.ask("journalctl --boot --lines=80 --output=short-monotonic");
            eprintln!("==== server {}\n{}", self.number, journal.and_then(Result::ok).unwrap_or_default());
        }
        self.cut_power();
    }
}

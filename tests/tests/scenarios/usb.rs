//! A guest uses a USB drive and a serial adapter of a third machine, which has our package. Both follow `docs/user/usb.md`.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::{Duration, Instant};

use ev_tests::{MonitoredQemu, Pool, System, TestLab, eventually, from_manual, in_client, programs};
use serde_json::json;

const LIMIT: Duration = Duration::from_secs(300);
const GUEST: &str = "10.10.3.30";
const THIRD: &str = "10.10.3.40";
const ROUNDS: u32 = 20;
/// Reads both devices without a pause, and without the guest's cache.
const READERS: &str = "stty -F /dev/ttyUSB0 raw -echo clocal; cat /dev/ttyUSB0 >/run/serial 2>&1 &
    while :; do dd if=/dev/sda iflag=direct bs=8k status=none | md5sum; done >/run/sums 2>&1 &";

fn file(name: &str) -> String {
    programs().with_file_name("guests").join("usb").join(name).display().to_string()
}

fn append(address: &str) -> String {
    format!("console=ttyS0 quiet mitigations=off nokaslr no_timer_check address={address}")
}

struct Site<'a>(&'a TestLab);

impl Site<'_> {
    fn send(&self, address: &str, port: u16, bytes: &[u8]) -> io::Result<String> {
        let to = format!("{address}:{port}").parse().unwrap();
        let mut stream = in_client(self.0, || TcpStream::connect_timeout(&to, Duration::from_secs(2)))?;
        stream.set_read_timeout(Some(LIMIT))?;
        stream.write_all(bytes)?;
        stream.shutdown(Shutdown::Write)?;
        let mut said = String::new();
        stream.read_to_string(&mut said).map(|_| said)
    }

    fn run(&self, address: &str, script: &str) -> Result<String, String> {
        let script = format!("(set -e\n{script}\n) </dev/null 2>&1; echo status $?\n");
        let said = eventually(address, LIMIT, || self.send(address, 7001, script.as_bytes()));
        said.strip_suffix("status 0\n").map(|text| text.trim().to_owned()).ok_or(said)
    }

    #[track_caller]
    fn until(&self, address: &str, script: &str) -> String {
        eventually(script, LIMIT, || {
            self.run(address, script).inspect_err(|_| std::thread::sleep(Duration::from_millis(500)))
        })
    }

    fn start_third(&self, folder: &Path) -> MonitoredQemu {
        fs::copy(file("disk.raw"), folder.join("disk")).unwrap();
        self.0.shell(
            "client",
            "ip link add site type bridge && ip tuntap add third mode tap && ip address flush dev vmnet && ip link set vmnet master site \
             && ip link set third master site up && ip address add 10.10.3.200/24 dev site && ip link set site up",
        );
        let words = "-nodefaults -display none -m 256 -serial file:log -drive file=disk,format=raw,if=virtio -device qemu-xhci,p3=0 \
             -netdev tap,id=n,ifname=third,script=no,downscript=no -device virtio-net-pci,netdev=n,romfile= \
             -blockdev file,node-name=bytes,filename=bytes,read-only=on -device usb-storage,id=dongle,drive=bytes,port=1 \
             -chardev socket,id=line,path=line,server=on,wait=off -device usb-serial,chardev=line,port=2,always-plugged=on";
        let mut qemu = self.0.command("client", "qemu-system-x86_64").unwrap();
        qemu.args(words.split_whitespace()).current_dir(folder);
        MonitoredQemu::start(qemu.args([
            "-kernel",
            &file("vmlinuz"),
            "-initrd",
            &file("initrd"),
            "-append",
            &append(THIRD),
        ]))
    }

    /// Returns the checksum of the drive.
    fn share(&self) -> String {
        let package = programs().with_file_name("packages").join(concat!(
            "evenkeel-usb_",
            env!("CARGO_PKG_VERSION"),
            "_amd64.deb"
        ));
        let package = fs::read(package).expect("`cargo xtask package` has run");
        self.run(THIRD, "busybox nc -l -p 7002 -e dd of=/tmp/usb.deb status=none >/dev/null 2>&1 &").unwrap();
        eventually("the package", LIMIT, || self.send(THIRD, 7002, &package));
        let sum = self.until(THIRD, "md5sum </dev/sda");
        println!("{}", self.run(THIRD, "dpkg --install /tmp/usb.deb; ev-usb list").unwrap());
        let refusal =
            self.run(THIRD, &format!("mount -o ro /dev/sda /mnt; ev-usb share dongle 1-1 --to {GUEST}")).unwrap_err();
        assert!(refusal.contains("Unmount it first"), "{refusal}");
        self.run(
            THIRD,
            &format!("umount /mnt; ev-usb share dongle 1-1 --to {GUEST}; ev-usb share scale 1-2 --to {GUEST}; sync"),
        )
        .unwrap();
        self.run(GUEST, &from_manual("usb.md", "sh").replace("192.0.2.13", THIRD)).unwrap();
        self.run(GUEST, "systemctl enable --now usb-attach@scale; sync").unwrap();
        self.has_devices(&sum);
        let list = self.run(GUEST, &format!("usbip list --remote {THIRD}")).unwrap();
        assert!(list.contains("scale: ") && list.contains("(0403:6001)"), "{list}");
        assert_eq!(
            self.send(THIRD, 3240, b"\x01\x11\x80\x05\0\0\0\0").unwrap_or_default(),
            "",
            "a stranger gets an answer"
        );
        sum
    }

    fn has_devices(&self, sum: &str) {
        self.until(
            GUEST,
            &format!("stty -F /dev/ttyUSB?; dd if=$(echo /dev/sd?) iflag=direct bs=64k | md5sum | grep '{sum}'"),
        );
    }
}

/// The guest at Level 2 with both devices, the third machine, and the checksum of the drive.
fn attached(lab: &TestLab) -> (System<'_>, MonitoredQemu, String) {
    let folder = lab.outside("third");
    let bytes = "mkdir files; head -c 64k /dev/urandom >files/licence; mkfs.ext2 -q -d files bytes 128k";
    lab.shell("client", &format!("cd {} && {bytes}", folder.display()));
    let (third, pool) = (Site(lab).start_third(&folder), Pool::create(lab));
    let disk = lab.further("h1", "disk.raw");
    fs::copy(file("disk.raw"), &disk).unwrap();
    fs::File::open(&disk).unwrap().sync_all().unwrap();
    let hardware =
        ["vm-create", "plant", "--memory", "160", "--nic", "vm", "--existing-disk", &format!("h1:{}", disk.display())];
    pool.ok(
        "h1",
        &[&hardware[..], &["--kernel", &file("vmlinuz"), "--initrd", &file("initrd"), "--append", &append(GUEST)]]
            .concat(),
    );
    pool.ok("h1", &["vm-protect", "plant", "--level", "2", "--wait"]);
    pool.ok("h1", &["vm-start", "plant"]);
    (System { lab, pool, vm: "plant" }, third, Site(lab).share())
}

#[test]
fn two_devices_are_read_through_20_moves_and_20_takeovers_without_a_wrong_byte() {
    let lab = TestLab::up(2, 1);
    let ((system, _third, sum), site) = (attached(&lab), Site(&lab));
    let (mut line, mut sent) = (UnixStream::connect(lab.outside("third").join("line")).unwrap(), String::new());
    let plugs = "cat /proc/sys/kernel/random/boot_id; dmesg | grep -E 'usb [0-9]-[0-9]: (reset|USB disconnect|new )'";
    let before = site.run(GUEST, plugs).unwrap();
    site.run(GUEST, READERS).unwrap();
    site.run(THIRD, "systemctl restart evenkeel-usb").unwrap();
    let mut reads = site.until(GUEST, "grep -c . /run/sums");
    for round in 0..2 * ROUNDS {
        let (from, to) = if round % 2 == 0 { ("h1", "h2") } else { ("h2", "h1") };
        if round == ROUNDS / 2 {
            system.pool.ok(from, &["vm-protect", system.vm, "--level", "3", "--wait"]);
        }
        system.pool.wait_in_sync(from, system.vm, LIMIT);
        if round >= ROUNDS / 2 {
            system.protected_on(from);
        }
        let text: String = (0..400).map(|number| format!("{round}.{number}")).collect::<Vec<_>>().join(",") + ";";
        line.write_all(text.as_bytes()).unwrap();
        sent += &text;
        if round < ROUNDS {
            system.pool.ok(from, &["vm-move", system.vm]);
        } else {
            lab.kill(from).unwrap();
        }
        system.wait(to, "the guest on its other host", |view| view.is_at_home_on(to));
        if round >= ROUNDS {
            lab.start(from).unwrap();
        }
        reads = site.until(GUEST, &format!("now=$(wc -l </run/sums); test $now -gt {reads}; echo $now"));
        println!("round {round}: the drive was read {reads} times");
    }
    assert_eq!(site.run(GUEST, plugs).unwrap(), before);
    assert_eq!(site.run(GUEST, "sort -u /run/sums").unwrap(), sum);
    assert!(site.until(GUEST, &format!("test $(wc -c </run/serial) -ge {}; cat /run/serial", sent.len())) == sent);
}

#[test]
fn idle_devices_return_after_a_restart_of_either_machine_and_after_they_were_pulled() {
    let lab = TestLab::up(2, 1);
    let ((system, mut third, sum), site) = (attached(&lab), Site(&lab));
    let boot = site.run(GUEST, "cat /proc/sys/kernel/random/boot_id").unwrap();
    system.pool.wait_in_sync("h1", system.vm, LIMIT);
    lab.kill("h1").unwrap();
    assert_ne!(site.run(GUEST, "cat /proc/sys/kernel/random/boot_id").unwrap(), boot);
    let booted = Instant::now();
    site.has_devices(&sum);
    println!("the devices were back {:?} after the boot", booted.elapsed());
    assert!(booted.elapsed() < Duration::from_secs(30));

    third.ask("system_reset", &json!({}));
    println!("{}", site.until(THIRD, "test $(ev-usb list | grep -c attached) = 2; ev-usb list"));
    site.has_devices(&sum);

    third.ask("device_del", &json!({ "id": "dongle" }));
    site.until(THIRD, "ev-usb list | grep 'dongle.*missing'");
    third.ask("device_add", &json!({ "driver": "usb-storage", "drive": "bytes", "port": "1" }));
    site.has_devices(&sum);

    site.run(THIRD, "ev-usb unshare scale").unwrap();
    site.until(GUEST, "test ! -e /dev/ttyUSB?; grep 'not found' /run/usb-attach-scale");
    site.until(THIRD, "ls /dev/ttyUSB?");
    let stopped = site.run(THIRD, "systemctl stop evenkeel-usb; ev-usb list").unwrap_err();
    assert!(stopped.contains("systemctl start evenkeel-usb"), "{stopped}");
}

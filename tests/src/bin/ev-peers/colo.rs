//! Sets up COLO between `h1` and `h2` as QEMU's `docs/COLO-FT.txt` describes: a replicated disk, and a comparison of both guests' packets.
//!
//! It needs QEMU 7.2, the machine `pc` and a preloaded library. `docs/internals/performance.md` says why.

use std::path::{Path, PathBuf};
use std::time::Duration;

use ev_lab::{DiskKind, Network};
use ev_tests::{MonitoredQemu, TestLab, eventually};
use serde_json::{Value, json};

const DISK_SIZE: &str = "256M";
/// The primary sends the client's packets to the secondary, and gets the secondary's answers.
const MIRROR_PORT: u16 = 9003;
const ANSWERS_PORT: u16 = 9004;
/// Inside the primary: its own answers to the comparison, and from there to the client.
const COMPARE_IN_PORT: u16 = 9001;
const COMPARE_OUT_PORT: u16 = 9005;
const MIGRATION_PORT: u16 = 9998;
const NBD_PORT: u16 = 9999;
/// An answer without a twin forces a checkpoint after this time. QEMU's default of 3 s would be worse for COLO.
const COMPARE_TIMEOUT_MS: u32 = 500;
const LIMIT: Duration = Duration::from_secs(60);

/// The guest as Evenkeel runs it.
pub struct Guest<'a> {
    /// Of `ev vm-create`.
    pub arguments: &'a [String],
    pub cpu_model: &'a str,
    pub library: &'a Path,
}

pub struct Colo {
    primary: MonitoredQemu,
    secondary: MonitoredQemu,
}

fn address(lab: &TestLab, host: &str) -> String {
    lab.plan().node(host).expect("a host").address(Network::Private1).expect("it has the link").to_string()
}

/// On the storage that has Evenkeel's replicas in other labs.
fn file(lab: &TestLab, host: &str, name: &str) -> String {
    let folder: PathBuf = lab.plan().mount_point(lab.plan().node(host).expect("a host"), DiskKind::Storage);
    folder.join(name).display().to_string()
}

/// `more` must define the drive `disk`.
fn launch(lab: &TestLab, host: &str, guest: &Guest<'_>, more: &[(&str, String)]) -> MonitoredQemu {
    let uplink = Network::Vm.interface();
    lab.shell(host, "ip link add colo type bridge forward_delay 0 && ip tuntap add tap0 mode tap");
    lab.shell(
        host,
        &format!("ip link set {uplink} master colo && ip link set tap0 master colo up && ip link set colo up"),
    );
    let value = |option: &str| guest.arguments.iter().skip_while(|word| *word != option).nth(1).expect("an option");
    let mut qemu = lab.command(host, "env").expect("the host runs");
    qemu.arg(format!("LD_PRELOAD={}", guest.library.display())).arg("qemu-system-x86_64");
    qemu.args(["-nodefaults", "-display", "none", "-serial", "null", "-machine", "pc", "-accel", "tcg,thread=single"]);
    qemu.args(["-global", "virtio-device.event_idx=off"]);
    qemu.args(["-cpu", guest.cpu_model, "-m", value("--memory")]);
    qemu.args(["-kernel", value("--kernel"), "-initrd", value("--initrd"), "-append", value("--append")]);
    qemu.args(["-netdev", "tap,id=nic,ifname=tap0,script=no,downscript=no,vnet_hdr=off"]);
    qemu.args(["-device", "virtio-net-pci,netdev=nic,romfile=,ioeventfd=off"]);
    qemu.args(more.iter().flat_map(|(option, value)| [*option, value.as_str()]));
    MonitoredQemu::start(qemu.args(["-device", "virtio-blk-pci,drive=disk,ioeventfd=off"]))
}

/// Both sides have the guest's disk behind a quorum of one, so that a second child can be added.
fn quorum(child: &str) -> (&'static str, String) {
    ("-drive", format!("if=none,id=disk,driver=quorum,read-pattern=fifo,vote-threshold=1,{child}"))
}

fn start_secondary(lab: &TestLab, guest: &Guest<'_>) -> MonitoredQemu {
    let [disk, active, hidden] = ["disk.raw", "active.qcow2", "hidden.qcow2"].map(|name| file(lab, "h2", name));
    lab.shell("h2", &format!("cp --sparse=always {} {disk}", file(lab, "h1", "disk.raw")));
    lab.shell(
        "h2",
        &format!("for file in {active} {hidden}; do qemu-img create -q -f qcow2 $file {DISK_SIZE} || exit; done"),
    );
    let (first, second) = (address(lab, "h1"), address(lab, "h2"));
    let layers = format!(
        "file.driver=qcow2,file.file.filename={active},file.backing.driver=qcow2,file.backing.file.filename={hidden}"
    );
    let options = [
        ("-chardev", format!("socket,id=mirrored,host={first},port={MIRROR_PORT},nodelay=on")),
        ("-chardev", format!("socket,id=answers,host={first},port={ANSWERS_PORT},nodelay=on")),
        ("-object", "filter-redirector,id=from-primary,netdev=nic,queue=tx,indev=mirrored".to_owned()),
        ("-object", "filter-redirector,id=to-primary,netdev=nic,queue=rx,outdev=answers".to_owned()),
        ("-object", "filter-rewriter,id=rewriter,netdev=nic,queue=all".to_owned()),
        ("-drive", format!("if=none,id=base,driver=raw,file.filename={disk}")),
        (
            "-drive",
            format!(
                "if=none,id=replica,driver=replication,mode=secondary,top-id=disk,{layers},file.backing.backing=base"
            ),
        ),
        quorum("children.0=replica"),
        ("-incoming", format!("tcp:{second}:{MIGRATION_PORT}")),
    ];
    let mut secondary = launch(lab, "h2", guest, &options);
    enable_colo(&mut secondary);
    secondary.ask("nbd-server-start", &json!({ "addr": inet(&second, NBD_PORT) }));
    secondary.ask("nbd-server-add", &json!({ "device": "base", "writable": true }));
    secondary
}

fn enable_colo(qemu: &mut MonitoredQemu) {
    qemu.ask("migrate-set-capabilities", &json!({ "capabilities": [{ "capability": "x-colo", "state": true }] }));
}

fn inet(host: &str, port: u16) -> Value {
    json!({ "type": "inet", "data": { "host": host, "port": port.to_string() } })
}

fn add_sockets(primary: &mut MonitoredQemu, own: &str) {
    let mut add = |id: &str, data: Value| {
        primary.ask("chardev-add", &json!({ "id": id, "backend": { "type": "socket", "data": data } }))
    };
    let server = |host, port| json!({ "addr": inet(host, port), "server": true, "wait": false, "nodelay": true });
    add("mirrored", server(own, MIRROR_PORT));
    add("answers", server(own, ANSWERS_PORT));
    for (id, port) in [("compare-in", COMPARE_IN_PORT), ("compare-out", COMPARE_OUT_PORT)] {
        add(id, server("127.0.0.1", port));
        add(&format!("{id}-client"), json!({ "addr": inet("127.0.0.1", port), "server": false, "nodelay": true }));
    }
}

fn add_comparison(primary: &mut MonitoredQemu) {
    let objects = [
        json!({ "qom-type": "filter-mirror", "id": "mirror", "netdev": "nic", "queue": "tx", "outdev": "mirrored" }),
        json!({ "qom-type": "filter-redirector", "id": "compared", "netdev": "nic", "queue": "rx", "indev": "compare-out" }),
        json!({ "qom-type": "filter-redirector", "id": "to-compare", "netdev": "nic", "queue": "rx", "outdev": "compare-in" }),
        json!({ "qom-type": "iothread", "id": "comparing" }),
        json!({
            "qom-type": "colo-compare", "id": "compare", "iothread": "comparing",
            "primary_in": "compare-in-client", "secondary_in": "answers", "outdev": "compare-out-client",
            "compare_timeout": COMPARE_TIMEOUT_MS, "expired_scan_cycle": COMPARE_TIMEOUT_MS / 2,
        }),
    ];
    for object in &objects {
        primary.ask("object-add", object);
    }
}

impl Colo {
    /// The guest, without protection.
    pub fn start_primary(lab: &TestLab, guest: &Guest<'_>) -> MonitoredQemu {
        let disk = file(lab, "h1", "disk.raw");
        lab.shell("h1", &format!("truncate --size {DISK_SIZE} {disk}"));
        launch(lab, "h1", guest, &[quorum(&format!("children.0.driver=raw,children.0.file.filename={disk}"))])
    }

    pub fn protect(lab: &TestLab, guest: &Guest<'_>, mut primary: MonitoredQemu) -> Self {
        let (first, second, link) = (address(lab, "h1"), address(lab, "h2"), Network::Private1.interface());
        // Otherwise each checkpoint waits 40 ms for a delayed acknowledgement of TCP.
        lab.shell("h1", &format!("ip route add {second} dev {link} quickack 1"));
        lab.shell("h2", &format!("ip route add {first} dev {link} quickack 1"));
        primary.ask("stop", &json!({}));
        add_sockets(&mut primary, &first);
        let secondary = start_secondary(lab, guest);
        add_comparison(&mut primary);
        let remote = format!("file.driver=nbd,file.host={second},file.port={NBD_PORT},file.export=base");
        let add_drive = format!("drive_add -n unused driver=replication,mode=primary,node-name=replica,{remote}");
        assert_eq!(primary.ask("human-monitor-command", &json!({ "command-line": add_drive })), "");
        primary.ask("x-blockdev-change", &json!({ "parent": "disk", "node": "replica" }));
        enable_colo(&mut primary);
        primary.ask("migrate-set-parameters", &json!({ "max-bandwidth": 1_u64 << 40 }));
        primary.ask("migrate", &json!({ "uri": format!("tcp:{second}:{MIGRATION_PORT}") }));
        eventually("COLO to begin, which it does only with QEMU 7.2", LIMIT, || {
            let (migration, guest) =
                (primary.ask("query-migrate", &json!({})), primary.ask("query-status", &json!({})));
            let has_begun = migration["status"] == "colo" && guest["running"] == true;
            if has_begun {
                Ok(())
            } else {
                Err(format!("migration {}, guest {}", migration["status"], guest["status"]))
            }
        });
        Self { primary, secondary }
    }

    /// Of the primary, since the last call.
    pub fn take_pauses_ms(&self) -> Vec<f64> {
        self.primary.take_pauses_ms()
    }

    /// COLO does not notice a death by itself. So the secondary is told at once.
    pub fn kill_primary_and_fail_over(&mut self, lab: &TestLab) {
        let mode = self.secondary.ask("query-colo-status", &json!({}));
        assert_eq!(mode["mode"], "secondary", "COLO has ended while it was measured: {mode}");
        lab.freeze("h1").expect("the host stops");
        std::thread::scope(|scope| {
            scope.spawn(|| lab.kill("h1").expect("the host dies"));
            self.fail_over();
        });
    }

    fn fail_over(&mut self) {
        let secondary = &mut self.secondary;
        // Its main thread can be waiting for the dead host.
        let chardev = |id| json!({ "type": "chardev", "id": id });
        secondary.ask_out_of_band(
            "yank",
            &json!({ "instances": [{ "type": "migration" }, chardev("mirrored"), chardev("answers")] }),
        );
        secondary.ask("nbd-server-stop", &json!({}));
        secondary.ask("x-colo-lost-heartbeat", &json!({}));
        for id in ["to-primary", "from-primary"] {
            secondary.ask("object-del", &json!({ "id": id }));
        }
        let start = std::time::Instant::now();
        while secondary.ask("query-status", &json!({}))["running"] != true {
            assert!(start.elapsed() < LIMIT, "the secondary does not continue");
        }
        secondary.ask("announce-self", &json!({ "initial": 10, "max": 100, "rounds": 5, "step": 10 }));
    }
}

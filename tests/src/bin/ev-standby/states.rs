//! Counts changed and sent bytes without asking the product.

use std::fs::File;
use std::io::{BufReader, Read};
use std::path::{Path, PathBuf};

use ev_lab::Network;
use ev_tests::Sites;
use serde_json::Value;

use crate::number;

const BLOCK_BYTES: usize = 4_096;

/// The disk of the newest state on the site of this host.
pub fn newest(sites: Sites<'_>, host: &str) -> PathBuf {
    let state = sites.states(host).pop().expect("the site has a state");
    sites.folder(&state.hosts[0]).join(format!("snapshots/{}/disk-0.raw", state.uuid))
}

/// The size of the blocks in which two disks differ.
pub fn changed_bytes(old: &Path, new: &Path) -> f64 {
    let mut disks =
        [old, new].map(|path| (BufReader::with_capacity(1 << 20, File::open(path).expect("a disk")), [0; BLOCK_BYTES]));
    let changed = (0..new.metadata().expect("a disk").len()).step_by(BLOCK_BYTES).filter(|_| {
        disks.iter_mut().for_each(|(file, block)| file.read_exact(block).expect("the disk can be read"));
        disks[0].1 != disks[1].1
    });
    number(u64::try_from(changed.count() * BLOCK_BYTES).expect("it fits"))
}

/// All frames that the depot's adapter has sent and received so far.
pub fn link_bytes(sites: Sites<'_>) -> f64 {
    let mut ip = sites.lab.command("h3", "ip").expect("the depot is on");
    let output =
        ip.args(["-json", "-stats", "link", "show", Network::Management.interface()]).output().expect("ip starts");
    let links: Value = serde_json::from_slice(&output.stdout).expect("it prints JSON");
    ["rx", "tx"].iter().map(|way| links[0]["stats64"][way]["bytes"].as_f64().expect("a counter")).sum()
}

//! Lets rsync turn one state of a disk into the next one, over the link between the sites.

use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use ev_tests::{Sites, eventually};

use crate::Figures;
use crate::states::{changed_bytes, link_bytes};

const PORT: u16 = 873;

/// Both files lie in the depot. Its rounds must have ended.
pub fn measure(sites: Sites<'_>, old: &Path, new: &Path) -> Figures {
    let (config, copy) = (sites.lab.plan().run_root().join("rsyncd.conf"), sites.folder("h3").join("rsync.raw"));
    let folder = new.parent().expect("a file").display();
    std::fs::write(&config, format!("reverse lookup = no\n[new]\npath = {folder}\nuid = 0\nuse chroot = no\n"))
        .expect("there is room");
    let rsync = |machine: &str| sites.lab.command(machine, "rsync").expect("the machine is on");
    let mut server = rsync("q1");
    server.args(["--daemon", "--no-detach", "--config"]).arg(config).stdin(Stdio::null());
    let mut server = server.spawn().expect("rsync is installed");
    let (_link, from) = (sites.slow_link(&["q1"], PORT), format!("rsync://{}/new/disk-0.raw", sites.address("q1")));
    eventually("rsync's server", Duration::from_secs(30), || {
        rsync("h3")
            .arg(&from)
            .output()
            .is_ok_and(|listed| listed.status.success())
            .then_some(())
            .ok_or("it does not answer")
    });
    let mut figures = Figures::new();
    for (names, option) in
        [(["rsync_bytes", "rsync_s"], ""), (["rsync_compressed_bytes", "rsync_compressed_s"], "--compress")]
    {
        sites.lab.shell("h3", &format!("cp --reflink {} {}", old.display(), copy.display()));
        let (before, begun) = (link_bytes(sites), Instant::now());
        sites.lab.shell("h3", &format!("rsync --inplace --ignore-times --fsync {option} {from} {}", copy.display()));
        figures.extend(names.into_iter().zip([link_bytes(sites) - before, begun.elapsed().as_secs_f64()]));
        assert!(changed_bytes(&copy, new) == 0.0, "rsync has left differences");
        std::fs::remove_file(&copy).expect("it is ours");
    }
    server.kill().and_then(|()| server.wait()).expect("the server ends");
    figures
}

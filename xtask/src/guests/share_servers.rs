//! Unpacks the servers and the mount helpers of NFS and SMB for the tests of backups. Installed servers would listen on the network.

use std::fs;

use anyhow::Result;

use crate::packages;
use crate::run::target;
use crate::steps::step;

const PACKAGES: [&str; 6] = ["cifs-utils", "nfs-common", "nfs-kernel-server", "rpcbind", "samba", "samba-common-bin"];

pub fn ensure() -> Result<()> {
    let folder = target().join("share-servers");
    if folder.exists() {
        return Ok(());
    }
    step("unpacking servers of NFS and SMB", 10, || {
        let fresh = tempfile::tempdir_in(target())?;
        // The packages of Debian 13 have only /usr/sbin.
        fs::create_dir(fresh.path().join("sbin"))?;
        let names = packages::with_what_they_need(&PACKAGES)?;
        packages::with_patience(|| packages::unpack(&names, &[], fresh.path()))?;
        Ok(fs::rename(fresh.keep(), &folder)?)
    })
}

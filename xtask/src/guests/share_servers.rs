//! Unpacks the servers and clients of NFS, SMB and iSCSI. Installed servers would listen on the network.

use anyhow::Result;

use crate::packages::unpack_once;

const PACKAGES: [&str; 6] = ["cifs-utils", "nfs-common", "nfs-kernel-server", "rpcbind", "samba", "samba-common-bin"];

pub fn ensure() -> Result<()> {
    unpack_once("share-servers", &PACKAGES)?;
    unpack_once("iscsi", &["mdadm", "multipath-tools", "open-iscsi", "tgt"])
}

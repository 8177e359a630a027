//! Tells one boot of this host from another by a file in the run folder, which is empty after a boot.
//!
//! The kernel's identity of its boot (`ev_wire::lease::kernel_boot`) can't be used for this. The hosts of a lab share
//! one kernel, and each of them can reboot alone.

use std::io;
use std::path::Path;

use uuid::Uuid;

/// The identity of the present boot, which the first call makes.
///
/// # Errors
/// The run folder can't be written to.
pub fn identity(run_dir: &Path) -> io::Result<Uuid> {
    let path = run_dir.join("boot");
    if let Some(known) = std::fs::read_to_string(&path).ok().and_then(|text| text.trim().parse().ok()) {
        return Ok(known);
    }
    let new = Uuid::new_v4();
    std::fs::write(&path, new.to_string())?;
    Ok(new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_boot_keeps_its_identity_until_the_run_folder_is_emptied() {
        let folder = tempfile::tempdir().unwrap();
        let first = identity(folder.path()).unwrap();
        assert_eq!(identity(folder.path()).unwrap(), first);
        std::fs::remove_file(folder.path().join("boot")).unwrap();
        assert_ne!(identity(folder.path()).unwrap(), first);
    }
}

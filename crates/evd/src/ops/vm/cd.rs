//! The CD that a VM can boot from. `cd_work` gives it to a running guest.

use ev_api::library::LibraryView;
use ev_api::vm::{CdChange, CdView, Done};
use ev_api::{ApiError, ErrorCode};
use ev_core::authority::Power;
use ev_core::pool::Command;
use ev_core::vm::{Boot, CdDrive, LibraryFile, Vm};

use super::{cd_work, new_vm};
use crate::errors::refuse;
use crate::ops::{Call, resolve};
use crate::pool::member::Member;

pub async fn change(call: &Call, vm: &str, change: CdChange) -> Result<Done, ApiError> {
    let member = &call.member;
    let state = member.state();
    let vm = resolve::vm(&state, vm)?;
    let cd = match &change.cd {
        Some(CdView::Iso(iso)) => Some(Cd::Iso(image(member, iso)?)),
        Some(CdView::None) => Some(Cd::None),
        None => None,
    };
    let boot = next_boot(&vm.name, vm.boot_of_next_start(), cd, change.boot_once)?;
    call.propose(Command::VmBoot { id: vm.id, boot: boot.clone() }).await?;
    let cd = match boot {
        Boot::Iso(cd) => Some(cd),
        Boot::Disk => None,
        Boot::IsoFirst(_) | Boot::Kernel { .. } => return Ok(Done::noting(at_next_start(vm))),
    };
    Ok(cd_work::begin(call, vm, CdDrive::First, cd, change.when.unwrap_or_default()).await)
}

/// A library file for a drive.
pub fn image(member: &Member, file: &LibraryView) -> Result<LibraryFile, ApiError> {
    if file.blake3 == blake3::hash(&[]).to_string() {
        return refuse(ErrorCode::Invalid, format!("{} is empty, so it is no CD", file.name), "download it again");
    }
    new_vm::library_file(member, file)
}

/// The note for a person about a change that a running guest does not see yet.
pub fn at_next_start(vm: &Vm) -> Vec<String> {
    match vm.authority.power {
        Power::Off => Vec::new(),
        Power::On { .. } => vec![format!("{} is running: the change takes effect at its next start", vm.name)],
    }
}

enum Cd {
    None,
    Iso(LibraryFile),
}

fn next_boot(vm: &str, present: Boot, cd: Option<Cd>, boot_once: bool) -> Result<Boot, ApiError> {
    let invalid = |text: String, hint: &str| Err(ApiError::new(ErrorCode::Invalid, text).hint(hint));
    let iso = match (cd, present) {
        (None, _) if !boot_once => {
            return invalid("the request changes nothing".to_owned(), "give a CD-ROM or boot_once");
        }
        // The pool state refuses it, with the reason.
        (_, kernel @ Boot::Kernel { .. }) => return Ok(kernel),
        (Some(Cd::Iso(iso)), _) | (None, Boot::Iso(iso) | Boot::IsoFirst(iso)) => iso,
        (Some(Cd::None), _) if !boot_once => return Ok(Boot::Disk),
        (Some(Cd::None), _) | (None, Boot::Disk) => {
            return invalid(format!("{vm} has no CD-ROM to boot from"), "add --cd FILE");
        }
    };
    Ok(if boot_once { Boot::IsoFirst(iso) } else { Boot::Iso(iso) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn iso(name: &str) -> LibraryFile {
        LibraryFile { name: name.to_owned(), blake3: "ab".repeat(32), size_bytes: 2048 }
    }

    #[test]
    fn what_is_not_named_stays() {
        let next = |present, cd, boot_once| next_boot("web01", present, cd, boot_once).map_err(|error| error.message);
        let (a, b) = (|| iso("a"), || iso("b"));
        assert_eq!(next(Boot::Disk, Some(Cd::Iso(a())), false), Ok(Boot::Iso(a())));
        assert_eq!(next(Boot::Iso(a()), None, true), Ok(Boot::IsoFirst(a())));
        assert_eq!(next(Boot::Iso(a()), Some(Cd::Iso(b())), true), Ok(Boot::IsoFirst(b())));
        assert_eq!(next(Boot::IsoFirst(a()), Some(Cd::None), false), Ok(Boot::Disk));
        for cd in [None, Some(Cd::None)] {
            assert_eq!(next(Boot::Disk, cd, true), Err("web01 has no CD-ROM to boot from".to_owned()));
        }
        assert!(next(Boot::Iso(a()), None, false).is_err());
    }
}

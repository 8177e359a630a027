//! Refusals of the pool state in the words of the API.

use std::num::NonZeroU64;

use ev_api::{ApiError, ErrorCode};
use ev_core::pool::Refusal;
use ev_core::sites::SiteRefusal;

/// The kind of a refusal; its text says the rest.
#[must_use]
pub fn of_state(refusal: &Refusal) -> ApiError {
    let code = match refusal {
        Refusal::NoPool => ErrorCode::Uninitialised,
        Refusal::BadName(_)
        | Refusal::BadTokenName(_)
        | Refusal::BadApiName(_)
        | Refusal::KeyTooLong(_)
        | Refusal::DiskSize { .. }
        | Refusal::DiskShrinks { .. }
        | Refusal::DiskTooLarge { .. }
        | Refusal::GivenDiskGrows(_)
        | Refusal::NeedsUefi
        | Refusal::SecureBootOnIde
        | Refusal::TwoSources { .. }
        | Refusal::TooManyDevices { .. }
        | Refusal::BadVlan(_)
        | Refusal::VlanWithoutUplink
        | Refusal::BadMtu { .. }
        | Refusal::TooFewDevices(_)
        | Refusal::WrongHostCount { .. }
        | Refusal::BadSettings(_) => ErrorCode::Invalid,
        Refusal::NameTaken(_)
        | Refusal::MacTaken(_)
        | Refusal::PlaceTaken(_)
        | Refusal::DeviceInUse(_)
        | Refusal::DevicesChange(_)
        | Refusal::SnapshotDisturbed
        | Refusal::FolderTaken { .. }
        | Refusal::ReplicaTaken { .. }
        | Refusal::OtherHostAway { .. }
        | Refusal::UplinkTaken { .. }
        | Refusal::Superseded(_) => ErrorCode::Conflict,
        Refusal::TokenUnknown
        | Refusal::TokenUsed
        | Refusal::TokenExpired
        | Refusal::InvitationUnknown
        | Refusal::CodeUsed
        | Refusal::HandOverUnknown
        | Refusal::SignedOut => ErrorCode::Unauthorized,
        Refusal::NoSuchMember
        | Refusal::NoSuchNetwork
        | Refusal::NoSuchStorage(_)
        | Refusal::NoSuchVm
        | Refusal::NoSuchDisk
        | Refusal::NoSuchSnapshot
        | Refusal::NoSuchBackup(_)
        | Refusal::NoSuchBackupTarget(_)
        | Refusal::NoSuchReceiver(_)
        | Refusal::NoSuchReader(_)
        | Refusal::NoSuchUser(_)
        | Refusal::NoCertificate
        | Refusal::NoSuchOtherPool(_)
        | Refusal::Site(SiteRefusal::NoSuchSource(_) | SiteRefusal::NoSuchStandby(_))
        | Refusal::NoSuchSchedule(_)
        | Refusal::NoSuchAdminToken(_) => ErrorCode::NotFound,
        Refusal::DoneBefore { .. } => ErrorCode::DoneBefore,
        _ => ErrorCode::Refused,
    };
    let job = if let Refusal::DoneBefore { job: Some(job) } = refusal { NonZeroU64::new(*job) } else { None };
    ApiError { job, ..ApiError::new(code, refusal.to_string()) }
}

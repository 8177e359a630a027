//! Which request is which operation of `ops`. The tables of routes say the rest: `ev_api::routes`, and `between_hosts` for what hosts ask each
//! other.

use std::sync::Arc;

use axum::Router;
use axum::middleware::from_fn_with_state;
use ev_api::openapi;
use ev_api::routes::*;

use super::other_pool::{DeleteThere, GetThere, PostThere, PutThere, pass_on};
use super::serve::Routes;
use super::{console, follow, metrics, streams, web_pages};
use crate::app::App;
use crate::between_hosts::{
    AdmitHost, AdoptImage, BackupHere, BeginMeasurementHere, ChangeDeviceHere, CheckSnapshotHere, CheckUplink,
    CompareDisksHere, DiscardImageHere, ExportHere, FindDisks, HashSnapshotHere, ImageSnapshotHere, ListAuditHere,
    ListHistoryHere, ListPackagesHere, LookAtDisk, MeasureLink, MeasureLinkRoughly, PrepareFolder, PrepareRestoreHere,
    PutBlocksBackHere, RemoveExportHere, RestoreSnapshotHere, RevertVmHere, ShowDrillFileHere, ShowImageHere,
    ShowImageUploadHere, ShowKeysHere, ShowMeasurementHere, ShowSnapshotRoom, ShowStatus, TakeKeys, TakeSnapshotHere,
    TestPrivateLink, VerifyAuditHere,
};
use crate::between_sites::{MakeOffer, MeasureCatalog, MeasureVmHere, ReportCopies, ShowCatalog};
use crate::ops::access::{audit, certificate, hand_over, second_factor, sign_in, tokens, users};
use crate::ops::alerts::{events, receivers, snmp_readers};
use crate::ops::backups::{self, restore, targets};
use crate::ops::disks::own_disks::Outdated;
use crate::ops::disks::{compare, disk_places, overwrites, revert, storages};
use crate::ops::members::{hosts, maintenance, membership, networks, quorum_servers, upgrade};
use crate::ops::protection::link_speed::Use;
use crate::ops::protection::{measure, moves, protect, switch};
use crate::ops::sites;
use crate::ops::snapshots::{check, here};
use crate::ops::transfer::{exports, images, library};
use crate::ops::vm::{cd, deleted, device_work, devices, grow_disk, hardware, vms};
use crate::ops::{diagnostics, drill, jobs, licence, other_pools, pool, resolve, schedules, settings, snapshots};
use crate::pool::keys;

/// One router behind both doors.
pub fn all(app: Arc<App>) -> Router {
    let routes = between_hosts(between_pools(disks(vms_and_power(members(pool_wide(this_host(Routes::default())))))));
    let routes = standby_sites(backups_and_targets(routes));
    let guard = from_fn_with_state(Arc::clone(&app), web_pages::guard);
    drills(routes).0.fallback(console::file).layer(guard).with_state(app)
}

fn this_host(routes: Routes) -> Routes {
    routes
        .on_host(async |app, ShowVersion {}| Ok(membership::version(&app)))
        .on_host(async |_, ShowOpenApi {}| Ok(openapi::document().clone()))
        .on_host(async |app, CreatePool { pool }| membership::create(app, pool).await)
        .on_host(async |app, JoinPool { how }| membership::join(app, how).await)
        .on_host(async |app, ContinueAlone { how }| membership::continue_alone(app, how).await)
        .on_host(async |app, LeavePool { how }| membership::leave(app, how).await)
}

fn pool_wide(routes: Routes) -> Routes {
    routes
        .on(async |call, LocateMember { member, at }| crate::ops::members::locate::locate(&call, &member, at).await)
        .on(async |call, ShowPool {}| pool::show(&call).await)
        .on(async |_, ReadSize { typed }| typed.read())
        .on(async |_, ShowVmDefaults {}| Ok(ev_api::typed::VM_DEFAULTS))
        .on(async |call, RenewKeys {}| pool::renew_keys(&call).await)
        .on(async |call, ListEvents { since }| events::list(&call, since).await)
        .on(async |call, ListAlerts {}| events::alerts(&call).await)
        .on(async |call, ShowSettings {}| settings::show(&call))
        .on(async |call, ChangeSettings { change }| settings::change(&call, change).await)
        .on(async |call, ListNetworks {}| networks::list(&call))
        .on(async |call, AddNetwork { network }| networks::add(&call, network).await)
        .on(async |call, ListStorages {}| storages::list(&call))
        .on(async |call, SetStorage { storage, how }| storages::set(&call, storage, how).await)
        .on(async |call, RemoveStorage { storage, from }| storages::remove(&call, storage, from).await)
        .on(async |call, ShowNetwork { network }| networks::show(&call, &network))
        .on(async |call, FilterNetwork { network, filter }| networks::filter(&call, &network, filter).await)
        .on(async |call, SetNetwork { network, settings }| networks::set(&call, &network, settings).await)
        .on(async |call, RemoveNetwork { network }| networks::remove(&call, &network).await)
        .on_stream(follow::follow)
        .on_stream(metrics::show)
        .on(async |call, ShowCertificate {}| Ok(certificate::show(&call)))
        .on(async |call, SetCertificate { certificate }| certificate::set(&call, certificate).await)
        .on(async |call, RemoveCertificate {}| certificate::remove(&call).await)
        .on(async |call, RenewWebAuthority {}| certificate::renew_authority(&call).await)
        .on_stream(async |call, ShowWebAuthority {}, _| {
            Ok(console::authority_file(certificate::authority_file(&call)?))
        })
        .on(async |call, ListReceivers {}| receivers::list(&call))
        .on(async |call, SetReceiver { name, how }| receivers::set(&call, name, how).await)
        .on(async |call, RemoveReceiver { name }| receivers::remove(&call, name).await)
        .on(async |call, ListSnmpReaders {}| snmp_readers::list(&call))
        .on(async |call, SetSnmpReader { name, how }| snmp_readers::set(&call, name, how).await)
        .on(async |call, RemoveSnmpReader { name }| snmp_readers::remove(&call, name).await)
        .on(async |call, TestReceivers {}| receivers::test(&call, None).await)
        .on(async |call, TestReceiver { name }| receivers::test(&call, Some(name)).await)
        .on(async |call, SignInUser { who }| sign_in::sign_in(&call, who).await)
        .on(async |call, AcceptInvitation { how }| sign_in::accept(&call, how).await)
        .on(async |call, HandOverSession { how }| hand_over::take(&call, how).await)
        .on(async |call, ShowSession {}| users::own(&call))
        .on(async |call, GivePasswordAgain { password }| sign_in::again(&call, password).await)
        .on(async |call, SignOut {}| sign_in::sign_out(&call).await)
        .on(async |call, OfferSecondFactor { proof }| second_factor::offer(&call, proof).await)
        .on(async |call, TurnOnSecondFactor { first }| second_factor::turn_on(&call, first).await)
        .on(async |call, RenewRecoveryCodes { proof }| second_factor::renew_recovery_codes(&call, proof).await)
        .on(async |call, TurnOffSecondFactor { proof }| second_factor::turn_off(&call, proof).await)
        .on(async |call, RemoveSecondFactor { name }| second_factor::remove(&call, name).await)
        .on(async |call, ListUsers {}| Ok(users::list(&call)))
        .on(async |call, SetUser { name, how }| users::set(&call, name, how).await)
        .on(async |call, RemoveUser { name }| users::remove(&call, name).await)
        .on(async |call, InviteUser { name }| users::invite(&call, name).await)
        .on(async |call, ListAudit { which }| audit::list(&call, which).await)
        .on(async |call, VerifyAudit {}| Ok(audit::verify(&call).await))
        .on(async |call, ShowDiagnostics {}| Ok(diagnostics::show(&call)))
        .on_stream(streams::diagnostics_of)
        .on(async |call, ShowLicence {}| Ok(licence::show(&call)))
        .on(async |call, SetLicence { licence }| licence::set(&call, licence).await)
        .on(async |call, ListTokens {}| tokens::list(&call))
        .on(async |call, CreateToken { token }| tokens::create(&call, token).await)
        .on(async |call, RevokeToken { id }| tokens::revoke(&call, &id).await)
        .on(async |call, CreateHostToken { token }| tokens::create_for_host(&call, token).await)
        .on(async |call, ListLibrary {}| library::list(&call))
        .on(async |call, ShowLibraryFile { hash }| library::show(&call, &hash))
        .on_stream(streams::library_file)
        .on(async |call, ShowLibraryUpload { hash }| Ok(library::show_upload(&call, &hash)))
}

fn members(routes: Routes) -> Routes {
    routes
        .on(async |call, ListHosts {}| hosts::list(&call))
        .on(async |call, ShowHostHistory { host, part }| hosts::history(&call, &host, part))
        .on(async |call, RemoveHost { host, how }| hosts::remove(&call, &host, how).await)
        .on(async |call, PlanMaintenance { host, how }| maintenance::plan(&call, &host, how).await)
        .on(async |call, BeginMaintenance { host, how }| maintenance::begin(&call, &host, how).await)
        .on(async |call, EndMaintenance { host, how }| maintenance::end(&call, &host, how).await)
        .on(async |call, PlanUpgrade { how }| upgrade::plan(&call, how).await)
        .on(async |call, BeginUpgrade { how }| upgrade::begin(&call, how).await)
        .on(async |call, StopUpgrade {}| upgrade::stop(&call).await)
        .on(async |call, AddQuorumServer { server }| quorum_servers::add(&call, server).await)
        .on(async |call, MoveQuorumServer { server, to }| quorum_servers::relocate(&call, &server, to).await)
        .on(async |call, RemoveQuorumServer { server }| quorum_servers::remove(&call, &server).await)
}

fn vms_and_power(routes: Routes) -> Routes {
    routes
        .on(async |call, ListVms {}| vms::list(&call))
        .on(async |call, CreateVm { new }| vms::create(&call, new).await)
        .on(async |call, ShowVm { vm }| vms::show(&call, &vm))
        .on(async |call, ShowHistory { vm, part }| vms::history(&call, &vm, part))
        .on(async |call, DeleteVm { vm }| vms::delete(&call, &vm, Outdated::Refuse).await)
        .on(async |call, ForceDeleteVm { vm }| vms::delete(&call, &vm, Outdated::GiveBack).await)
        .on(async |call, ProtectVm { vm, how }| protect::protect(&call, &vm, how).await)
        .on(async |call, BeginMeasurement { vm, how }| measure::begin(&call, &vm, how).await)
        .on(async |call, ShowMeasurement { vm }| measure::show(&call, &vm).await)
        .on(async |call, ShowCandidacy { vm }| protect::candidacy(&call, &vm).await)
        .on(async |call, ChangePower { vm, change }| vms::desire(&call, &vm, change).await)
        .on(async |call, SendKeys { vm, keys }| crate::ops::vm::keys::send(&call, &vm, keys).await)
        .on(async |call, ChangeCd { vm, change }| cd::change(&call, &vm, change).await)
        .on(async |call, ChangeDevices { vm, change }| devices::change(&call, &vm, change).await)
        .on(async |call, ChangeVm { vm, change }| hardware::change(&call, &vm, change).await)
        .on(async |call, SetVmNote { vm, note }| crate::ops::notes::of_vm(&call, &vm, &note.text).await)
        .on(async |call, AddNic { vm, nic }| hardware::add_nic(&call, &vm, nic).await)
        .on(async |call, RemoveNic { vm, which }| hardware::remove_nic(&call, &vm, which).await)
        .on(async |call, SwitchVm { vm, to }| switch::switch(&call, &vm, to).await)
        .on(async |call, MoveVm { vm, how }| moves::begin(&call, &vm, how).await)
        .on(async |call, CancelMove { vm }| moves::cancel(&call, &vm).await)
        .on_stream(streams::console)
        .on_stream(streams::screen)
        .on(async |call, ListJobs {}| jobs::list(&call))
        .on(async |call, ShowJob { job }| jobs::show(&call, &job))
        .on(async |call, CancelJob { job }| jobs::cancel(&call, &job).await)
        .on(async |call, ListDeletedVms {}| deleted::list(&call))
        .on(async |call, PurgeVm { vm }| deleted::purge(&call, &vm).await)
        .on(async |call, RestoreVm { vm, how }| deleted::restore(&call, &vm, how).await)
}

fn disks(routes: Routes) -> Routes {
    routes
        .on(async |call, ListDisks {}| vms::disks(&call))
        .on(async |call, ListDisksOfVm { vm }| vms::disks_of(&call, &vm))
        .on(async |call, AddDisk { vm, disk }| hardware::add_disk(&call, &vm, disk).await)
        .on(async |call, RemoveDisk { vm, which }| hardware::remove_disk(&call, &vm, which, Outdated::Refuse).await)
        .on(async |call, ForceRemoveDisk { vm, which }| {
            hardware::remove_disk(&call, &vm, which, Outdated::GiveBack).await
        })
        .on(async |call, RestoreDisk { vm, which }| hardware::restore_disk(&call, &vm, which).await)
        .on(async |call, GrowDisk { vm, growth }| grow_disk::begin(&call, &vm, growth).await)
        .on(async |call, PurgeDisk { vm, which }| hardware::purge_disk(&call, &vm, which).await)
        .on(async |call, CompareDisks { vm, how }| compare::verify(&call, &vm, how).await)
        .on(async |call, PutBlocksBack { vm, how }| compare::put_back(&call, &vm, how).await)
        .on(async |call, RevertVm { vm, how }| revert::revert(&call, &vm, how).await)
        .on(async |call, ListSchedules {}| Ok(schedules::list(&call)))
        .on(async |call, AddSchedule { name, how }| schedules::add(&call, &name, how).await)
        .on(async |call, ChangeSchedule { name, how }| schedules::set(&call, &name, how).await)
        .on(async |call, PreviewSchedule { how }| schedules::preview(&call, &how))
        .on(async |call, RunSchedule { name }| schedules::runs::now(&call, &name).await)
        .on(async |call, RemoveSchedule { name }| schedules::remove(&call, &name).await)
        .on(async |call, ListSnapshots { vm, which }| snapshots::list(&call, &vm, which))
        .on(async |call, TakeSnapshot { vm, how }| snapshots::take(&call, &vm, how).await)
        .on(async |call, DeleteSnapshot { id }| snapshots::delete(&call, &id).await)
        .on(async |call, SetSnapshotNote { id, note }| crate::ops::notes::of_snapshot(&call, &id, &note.text).await)
        .on(async |call, RevertToSnapshot { id }| snapshots::revert(&call, &id).await)
        .on(async |call, CloneSnapshot { id, how }| snapshots::clone(&call, &id, how).await)
        .on(async |call, ShowImageHome { on }| images::home(&call, &on.host))
        .on(async |call, ShowImage { id, on }| images::show(&call, id, &on.host).await)
        .on_stream(streams::image)
        .on(async |call, ExportSnapshot { id, how }| exports::begin(&call, &id, how).await)
        .on_stream(streams::export)
        .on(async |call, RemoveExport { key }| exports::remove(&call, &key).await)
        .on(async |call, ShowImageUpload { id, on }| images::show_upload(&call, id, &on.host).await)
}

fn drills(routes: Routes) -> Routes {
    routes
        .on(async |call, PlanDrill { how }| drill::plan(&call, &how))
        .on(async |call, BeginDrill { how }| drill::begin(&call, how).await)
        .on(async |call, CancelDrill {}| drill::cancel(&call).await)
        .on(async |call, ListDrills {}| Ok(drill::reports::list(&call)))
        .on(async |call, ShowDrill { drill }| drill::reports::show(&call, &drill).await)
        .on(async |call, ShowDrillPage { drill }| drill::reports::page(&call, &drill).await)
        .on(async |call, ShowDrillFileHere { hash }| Ok(drill::reports::file_here(&call, hash).await))
        .on(async |call, TestPrivateLink { link }| drill::paths::link_here(&call, link).await)
}

fn standby_sites(routes: Routes) -> Routes {
    routes
        .on(async |call, ShowSites {}| Ok(sites::view::show(&call.state())))
        .on(async |call, AllowStandbySite { site, choice }| sites::allow(&call, site, &choice).await)
        .on(async |call, RevokeStandbySite { site }| sites::revoke(&call, site).await)
        .on(async |call, AddSource { site, how }| sites::settings::add(&call, site, how).await)
        .on(async |call, ChangeSource { site, how }| sites::settings::set(&call, site, how).await)
        .on(async |call, RemoveSource { site }| sites::settings::remove(&call, site).await)
        .on(async |call, HandOverToSite { how }| sites::failover::hand_over(&call, how).await)
        .on(async |call, StartCopies { how }| sites::failover::start(&call, how).await)
        .on(async |call, YieldToSite { vm }| sites::failover::give_way(&call, &vm).await)
        .on(async |call, ShowCatalog {}| sites::serve::catalog(&call))
        .on(async |call, MeasureCatalog {}| sites::serve::measure(&call).await)
        .on(async |call, ReportCopies { report }| sites::serve::note(&call, report).await)
        .on(async |call, MakeOffer { wanted }| sites::serve::offer(&call, wanted).await)
        .on(async |call, MeasureVmHere { vm }| here::measure(call.app, resolve::uuid(&vm)?).await)
        .on_stream(streams::changes)
        .on_stream(streams::changes_here)
}

fn between_pools(routes: Routes) -> Routes {
    routes
        .on(async |call, ListOtherPools {}| Ok(other_pools::list(&call)))
        .on(async |call, SetOtherPool { pool, how }| other_pools::set(&call, pool, how).await)
        .on(async |call, RemoveOtherPool { pool }| other_pools::remove(&call, pool).await)
        .on_stream(async |call, GetThere { pool }, request| pass_on(call, pool, request).await)
        .on_stream(async |call, PostThere { pool }, request| pass_on(call, pool, request).await)
        .on_stream(async |call, PutThere { pool }, request| pass_on(call, pool, request).await)
        .on_stream(async |call, DeleteThere { pool }, request| pass_on(call, pool, request).await)
}

/// What only the asked host can do or knows; the pool master asks it.
fn between_hosts(routes: Routes) -> Routes {
    routes
        .on(async |call, AdmitHost { request }| membership::admit(&call, request).await)
        .on(async |call, ShowStatus {}| hosts::status_here(&call).await)
        .on(async |call, ListHistoryHere { known_s }| Ok(call.member.history.news(known_s)))
        .on(async |call, ListAuditHere { newest }| audit::here(&call, audit::number(&newest)?).await)
        .on(async |call, VerifyAuditHere {}| Ok(audit::verify_here(&call).await))
        .on(async |call, TakeKeys { keys }| keys::take_next(&call.app, &call.member, &keys))
        .on(async |call, ShowKeysHere { fingerprint }| keys::show(&call.app, &call.member, &fingerprint))
        .on(async |_, ListPackagesHere { update }| upgrade::offer_here(update).await)
        .on(async |call, MeasureLink { host }| hosts::link_speed_here(&call, &host, Use::Level3).await)
        .on(async |call, MeasureLinkRoughly { host }| hosts::link_speed_here(&call, &host, Use::Move).await)
        .on_stream(streams::diagnostics_here)
        .on(async |call, CheckUplink { uplink }| networks::check_here(&call.app.config.run_dir, &uplink).await)
        .on(async |call, AdoptImage { image }| images::adopt_here(&call.app, image).await)
        .on(async |call, DiscardImageHere { id }| images::discard_here(&call.app, resolve::uuid(&id)?).await)
        .on(async |call, ShowImageHere { id }| images::show_here(&call.app, resolve::uuid(&id)?))
        .on(async |call, ShowImageUploadHere { id }| Ok(images::show_upload_here(&call.app, resolve::uuid(&id)?)))
        .on_stream(streams::image_here)
        .on_stream(streams::rest_of_image_here)
        .on(async |call, ExportHere { what }| exports::export_here(&call, what).await)
        .on_stream(streams::export_here)
        .on(async |call, RemoveExportHere { key }| exports::remove_here(&call, key).await)
        .on_stream(streams::console_here)
        .on_stream(streams::screen_here)
        .on(async |call, CompareDisksHere { vm, how }| compare::verify_here(&call, resolve::uuid(&vm)?, how).await)
        .on(async |call, BeginMeasurementHere { vm, seconds }| measure::begin_here(&call, &vm, seconds).await)
        .on(async |call, ShowMeasurementHere { vm }| measure::show_here(&call, &vm).await)
        .on(async |call, PutBlocksBackHere { vm }| compare::put_back_here(&call.app, resolve::uuid(&vm)?).await)
        .on(async |call, PrepareFolder { path }| storages::prepare_here(&call.app, path).await)
        .on(async |call, LookAtDisk { path }| disk_places::look_here(&call, path).await)
        .on(async |call, FindDisks { known }| overwrites::find_here(call.member.host, known).await)
        .on(async |call, RevertVmHere { vm }| revert::revert_here(&call.app, resolve::uuid(&vm)?).await)
        .on(async |call, ShowSnapshotRoom { vm, copies }| here::room(&call.app, resolve::uuid(&vm)?, copies).await)
        .on(async |call, TakeSnapshotHere { vm, copies }| here::take(&call.app, resolve::uuid(&vm)?, copies).await)
        .on(async |call, CheckSnapshotHere { vm, id }| check::here(&call, resolve::uuid(&vm)?, id).await)
        .on(async |call, PrepareRestoreHere { vm, what }| here::prepare(&call, resolve::uuid(&vm)?, what.id).await)
        .on(async |call, RestoreSnapshotHere { vm, what }| here::restore(&call, resolve::uuid(&vm)?, what).await)
        .on(async |call, ImageSnapshotHere { vm, disk }| here::image(&call.app, resolve::uuid(&vm)?, disk).await)
        .on(async |call, HashSnapshotHere { vm, part }| here::hashes(&call.app, resolve::uuid(&vm)?, part).await)
        .on(async |call, ChangeDeviceHere { vm, order }| device_work::here(&call.app, resolve::uuid(&vm)?, order).await)
}

fn backups_and_targets(routes: Routes) -> Routes {
    routes
        .on(async |call, ListBackupTargets {}| Ok(targets::list(&call)))
        .on(async |call, AddBackupTarget { name, how }| targets::add(&call, &name, how).await)
        .on(async |call, SetBackupTarget { name, how }| targets::set(&call, &name, how).await)
        .on(async |call, RemoveBackupTarget { name }| targets::remove(&call, &name).await)
        .on(async |call, ConfirmRecoveryKey { name, copy }| targets::keys::confirm(&call, &name, copy).await)
        .on(async |call, ReplaceRecoveryKey { name }| targets::keys::replace(&call, &name).await)
        .on(async |call, ListRemovedBackupTargets {}| Ok(targets::list_removed(&call)))
        .on(async |call, ConfirmBackupPlace { name, place }| targets::confirm_place(&call, &name, place).await)
        .on(async |call, UndoBackupTarget { name }| targets::undo(&call, &name).await)
        .on(async |call, VerifyBackups { name, how }| backups::verify(&call, &name, how).await)
        .on(async |call, RestoreBackups { name, which }| restore::begin_all(&call, &name, which).await)
        .on(async |call, RestoreSettings { name, how }| backups::settings::restore(&call, &name, how).await)
        .on(async |call, MakeBackup { vm, how }| backups::begin(&call, &vm, how).await)
        .on(async |call, ListBackups {}| Ok(backups::list(&call)))
        .on(async |call, DeleteBackup { id, how }| backups::deleted::delete(&call, &id, how).await)
        .on(async |call, ListDeletedBackups {}| Ok(backups::deleted::list(&call)))
        .on(async |call, UndeleteBackup { id }| backups::deleted::undelete(&call, &id).await)
        .on(async |call, RestoreBackup { id, how }| restore::begin_new(&call, &id, how).await)
        .on(async |call, RevertToBackup { id, how }| restore::begin_over(&call, &id, how).await)
        .on(async |call, ExtractBackupFiles { id, which }| restore::begin_files(&call, &id, which).await)
        .on(async |call, BrowseBackup { id, at }| backups::browse::list(&call, &id, at).await)
        .on(async |call, KeepBackup { id }| backups::keep(&call, &id, true).await)
        .on(async |call, ReleaseBackup { id }| backups::keep(&call, &id, false).await)
        .on(async |call, SetBackupNote { id, note }| backups::set_note(&call, &id, &note.text).await)
        .on(async |call, BackupHere { order }| backups::here::ask(&call, &order))
        .on_stream(streams::backup_files)
        .on_stream(streams::backup_files_here)
}

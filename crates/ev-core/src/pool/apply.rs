//! What each command does to the pool state. Deterministic: every member comes to the same result.

use super::access::tokens::AdminTokenInfo;
use super::author::Author;
use super::command::{Command, Outcome, Stamped};
use super::jobs::JobEnd;
use super::members::Member;
use super::names::check_name;
use super::networks::Network;
use super::refusal::Refusal;
use super::state::{PoolInfo, PoolState};
use super::vms::compared::Compared;
use crate::authority::AuthorityChange;
use crate::features::FeatureLevel;
use crate::vm::MoveWay;

impl PoolState {
    /// Applies one command. A refused one changes nothing.
    pub fn apply(&mut self, Stamped { unix_ms, by, command }: Stamped) -> Outcome {
        let features = self.features_at(unix_ms);
        let first_event = self.next_event;
        let note = self.note_before(&command);
        let (causes, planned) = (self.causes_at(unix_ms), self.planned_by(&command));
        // A log from before the floor must give the same state when a new member applies it.
        let tie = self.tie_before(unix_ms, &causes, &command).filter(|_| features >= FeatureLevel::FLOOR);
        match self.check_features(command.needs(), unix_ms).and_then(|()| self.try_apply(unix_ms, by.as_ref(), command))
        {
            Ok(outcome) => {
                if let Some(note) = note {
                    self.add_event(unix_ms, note.object, note.kind);
                }
                if let Some(job) = planned {
                    self.mark_planned(first_event, &job);
                }
                self.sign_events(first_event, by.as_ref());
                self.causes = causes;
                if let Some(tie) = tie {
                    self.tie_events(unix_ms, first_event, tie);
                }
                self.follow_hosts_keys();
                let first_event = self.next_event;
                self.keep_features(unix_ms, features);
                self.sign_events(first_event, Some(&Author::Pool));
                outcome
            }
            Err(refusal) => Outcome::Refused(refusal),
        }
    }

    pub(super) fn try_apply(
        &mut self,
        unix_ms: u64,
        by: Option<&Author>,
        command: Command,
    ) -> Result<Outcome, Refusal> {
        match command {
            Command::PoolCreate { pool, first, network, admin_token } => {
                self.create(unix_ms, pool, *first, network, admin_token)
            }
            Command::AdminTokenAdd { hash, name, rights } => self.add_admin_token(unix_ms, by, hash, (name, rights)),
            Command::LimitedTokenAdd { hash, name, rights, networks } => {
                self.add_limited_token(unix_ms, by, hash, (name, rights), networks)
            }
            Command::AdminTokenUse { hash, from } => Ok(self.note_token_use(unix_ms, &hash, from)),
            Command::ApiNames { names } => self.set_api_names(names),
            Command::WebAuthoritySet { authority } => self.set_web_authority(*authority),
            Command::CertificateSet { certificate } => self.set_certificate(certificate.map(|boxed| *boxed)),
            Command::Schedule { name, change } => self.change_schedule(unix_ms, &name, *change),
            Command::OtherPools { change } => self.change_other_pools(change),
            Command::Sites(change) => self.change_sites(unix_ms, *change),
            Command::UserSet { name, grants } => self.set_user(unix_ms, name, grants),
            Command::UserRestore { name, user } => self.restore_user(unix_ms, name, *user),
            Command::UserInvite { name, invitation } => self.invite_user(&name, invitation),
            Command::UserPassword { invitation, password } => self.set_password(unix_ms, &invitation, password),
            Command::UserRemove { name } => self.remove_user(&name),
            Command::SecondFactor { user, change } => self.change_second_factor(&user, change),
            Command::SessionBegin { hash, session, password, code } => {
                self.begin_session(hash, session, &password, code.as_ref())
            }
            Command::SessionUse { hash, is_proved } => self.use_session(unix_ms, &hash, is_proved),
            Command::SessionEnd { hash } => Ok(self.end_session(&hash)),
            Command::SessionHandOver { how } => self.hand_over_session(unix_ms, how),
            Command::AuditMark { host, mark } => self.mark_audit(unix_ms, host, mark),
            Command::AdminTokenRevoke { hash_start } => self.revoke_admin_token(&hash_start),
            Command::TokenAdd { hash, token } => self.add_token(unix_ms, hash, token),
            Command::MemberJoin { token_hash, member, request, key } => {
                self.join(&token_hash, unix_ms, *member, (request, key))
            }
            Command::MemberAdd { member } => self.add_member(*member),
            Command::MemberUpdate { member } => self.update_member(*member),
            Command::MemberRemove { id } => self.remove_member(id),
            Command::MemberReturn { id } => self.take_back(id),
            Command::Maintenance { host, change } => self.change_maintenance(unix_ms, by, host, change),
            Command::MemberKey { id, key } => self.set_member_key(id, key),
            Command::KeysRenewed { keys } => self.renew_keys(keys),
            Command::MemberSupports { id, level } => {
                self.set_support(unix_ms, id, level)?;
                Ok(Outcome::Done)
            }
            Command::MemberRelease { id, release } => self.set_release(id, &release),
            Command::Drill { change } => self.change_drill(unix_ms, by, change),
            Command::Upgrade { change } => self.change_upgrade(unix_ms, by, change),
            Command::MemberTells { id, receivers } => self.set_tells(id, receivers),
            Command::NetworkAdd { network } => self.add_network(network),
            Command::NetworkRemove { id } => self.remove_network(id),
            Command::NetworkSet { id, settings } => self.set_network(id, *settings),
            Command::NetworkFilter { id, change } => self.set_filter(id, change),
            Command::SettingsSet { settings } => self.set_settings(settings),
            Command::LicenceSet { text } => {
                self.licence = Some(text);
                Ok(Outcome::Done)
            }
            Command::ReceiverSet { name, to } => self.set_receiver(name, *to),
            Command::ReceiverRemove { name } => self.remove_receiver(&name),
            Command::SnmpReaderSet { name, reader } => self.set_snmp_reader(name, reader),
            Command::SnmpReaderRemove { name } => self.remove_snmp_reader(&name),
            Command::ReceiverMessage { name, told, newest } => self.note_message(&name, told, newest),
            Command::ReceiverTold { name, number } => self.receiver_told(&name, number),
            Command::VmCreate { id, name, config, host } => self.create_vm(id, name, *config, host),
            Command::VmCreateWhole { vm } => self.create_whole_vm(unix_ms, by, *vm),
            Command::VmFirmwareDisk { id, disk } => self.add_firmware_disk(id, disk),
            Command::VmRename { id, name } => self.rename_vm(id, name),
            Command::Note { of, text } => self.set_note(of, text),
            Command::VmLabels { id, labels } => self.set_labels(id, labels),
            Command::VmDelete { id } => self.delete_vm(id, unix_ms),
            Command::VmRestore { id, name } => self.restore_vm(id, name),
            Command::VmPurge { id } => self.purge_vm_loudly(unix_ms, by, id),
            Command::VmDesire { id, desired } => self.desire(id, desired),
            Command::VmBoot { id, boot } => self.set_boot(id, boot),
            Command::VmDevices { id, devices } => self.set_devices(id, devices),
            Command::VmHardware { id, change } => self.change_hardware(unix_ms, id, change),
            Command::VmPlace { id, level, hosts } => self.place(unix_ms, id, level, hosts),
            Command::VmMove { id, to } => self.begin_move(id, to, MoveWay::Memory),
            Command::VmMoveByRestart { id, to } => self.begin_move(id, to, MoveWay::Restart),
            Command::VmRelease { id, host, if_generation } => self.release_replicas(id, host, if_generation),
            Command::VmHome { id, home } => Ok(self.set_home(id, home)),
            Command::VmMoveEnd { id } => self.end_move(unix_ms, id),
            Command::VmAuthority { id, if_generation, change } => {
                let outcome = self.change_authority(unix_ms, id, if_generation, &change)?;
                if let AuthorityChange::Revert { host } = change {
                    self.end_revert(unix_ms, id, host);
                }
                if let AuthorityChange::ReplicaGood { disk, .. } = change {
                    let last = self.compared.entry(disk);
                    last.and_modify(|last| last.returned_unix_ms = Some(unix_ms))
                        .or_insert(Compared { unix_ms, ..Compared::default() });
                }
                Ok(outcome)
            }
            Command::Snapshot { id, change } => self.change_snapshot(unix_ms, id, change),
            Command::Backups { target, change } => self.change_backups(unix_ms, by, target, *change),
            Command::Guard { change } => self.change_guard(unix_ms, by, *change),
            Command::DiskCompared { vm, disk, outcome } => self.disk_compared(unix_ms, vm, disk, outcome),
            Command::StorageMark { host, mark } => self.raise_storage_mark(host, mark),
            Command::Job { vm, kind, begin } => self.begin_job(unix_ms, by, vm, kind, begin),
            Command::ImageJob { image, host, name } => self.begin_image_job(unix_ms, by, (image, host), &name),
            Command::JobStep { number, command } => self.step_job(unix_ms, by, number, command),
            Command::JobOver { number, is_done, text } => {
                Ok(self.end_job(number, JobEnd { unix_ms, is_done, text, replaced_by: None }))
            }
            Command::JobCancel { number } => self.cancel_job(number),
            Command::Once { key, command } => self.apply_once(unix_ms, by, key, *command),
            Command::StorageSetBack { host } => self.storage_set_back(unix_ms, host, None),
            Command::Storages { change } => self.change_storages(unix_ms, change),
            Command::EventAdd { severity, object, text, kind } => {
                self.add_told(unix_ms, severity, object, text, kind);
                Ok(Outcome::Done)
            }
            Command::AlertRaise { key, alert } => self.raise_alert(key, alert),
            Command::AlertClear { key } => Ok(self.clear_alert(&key, unix_ms)),
        }
    }

    fn create(
        &mut self,
        unix_ms: u64,
        pool: PoolInfo,
        first: Member,
        network: Network,
        admin: String,
    ) -> Result<Outcome, Refusal> {
        if let Some(existing) = &self.pool {
            return Err(Refusal::PoolExists(existing.name.clone()));
        }
        check_name(&pool.name)?;
        check_name(&first.name)?;
        check_name(&network.name)?;
        self.pool = Some(pool);
        self.next_member = self.next_member.max(first.id.0 + 1);
        self.members.insert(first.id, first);
        self.networks.insert(network.id, network);
        let (name, created_unix_ms) = ("ev pool-create".to_owned(), Some(unix_ms));
        let first_token = AdminTokenInfo { name, created_unix_ms, ..AdminTokenInfo::default() };
        self.admin_tokens.insert(admin, first_token);
        Ok(Outcome::Done)
    }
}

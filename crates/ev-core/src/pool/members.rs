//! Hosts and quorum servers: let in, updated, removed.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

pub use ev_types::keys::MemberKind;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::access::keys::KeyHash;
use super::access::tokens::{TokenPurpose, UsedBy};
use super::command::Outcome;
use super::names::check_name;
use super::refusal::Refusal;
use super::state::PoolState;
use crate::ids::MemberId;
use crate::processor::Offer;

/// Most members of a pool; one more is refused.
pub const MEMBERS_MAX: usize = 16;

/// A host or a quorum server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub id: MemberId,
    pub uuid: Uuid,
    pub name: String,
    pub kind: MemberKind,
    /// Peer port on the management network (mutual TLS).
    pub peer: SocketAddr,
    /// HTTPS API; `None` for a quorum server.
    pub api: Option<SocketAddr>,
    /// UDP heartbeats are sent to this port of each address.
    pub heartbeat_port: u16,
    /// First TCP port of links between AMs; a VM's number is added.
    pub link_port_base: u16,
    /// Addresses on the private networks, the preferred one first.
    pub private: Vec<IpAddr>,
    pub cpu: CpuFacts,
    /// Version and machine types of the host's QEMU; empty for a quorum server.
    pub qemu_version: String,
    pub machines: Vec<String>,
    /// Whether a guest's memory can be followed from outside of QEMU there, which level 3 needs.
    #[serde(default)]
    pub memory_tracking: MemoryTracking,
}

/// What came of following the memory of a trial guest.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MemoryTracking {
    /// It was not tried: a quorum server, or a host whose daemon is of before level 3.
    #[default]
    Untried,
    Works,
    /// In words that say what to do.
    Fails(String),
}

/// What a host's processor can do, as far as guests could see it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct CpuFacts {
    /// Name that the processor gives itself.
    pub model: String,
    /// Its maker, in the processor's own words (`GenuineIntel`); empty: not told.
    #[serde(default)]
    pub vendor: String,
    /// Feature flags in the kernel's words.
    pub flags: BTreeSet<String>,
    /// Accelerator that guests will run with: `kvm` or `tcg`.
    pub accelerator: String,
    /// The processor models that guests can have here. `None`: the host has not reported them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offer: Option<Offer>,
}

impl PoolState {
    /// The hosts among the members.
    pub fn hosts(&self) -> impl Iterator<Item = &Member> {
        self.members.values().filter(|member| member.kind == MemberKind::Host)
    }

    /// The hosts in the order in which they get VMs: the one with the fewest VMs is the first.
    #[must_use]
    pub fn hosts_by_use(&self) -> Vec<&Member> {
        let mut hosts: Vec<&Member> = self.hosts().collect();
        hosts.sort_by_key(|host| (self.vms_on(host.id).count(), host.id));
        hosts
    }

    /// The quorum servers among the members.
    pub fn quorum_servers(&self) -> impl Iterator<Item = &Member> {
        self.members.values().filter(|member| member.kind == MemberKind::QuorumServer)
    }

    /// The member with this name.
    #[must_use]
    pub fn member_named(&self, name: &str) -> Option<&Member> {
        self.members.values().find(|member| member.name == name)
    }

    /// The name of a member, or its number where it is not a member any more.
    #[must_use]
    pub fn member_name(&self, id: MemberId) -> String {
        let left = || {
            let note = if self.awaited.contains(&id) { "" } else { " (left behind)" };
            self.left_behind.get(&id).map(|member| format!("{}{note}", member.name))
        };
        self.members.get(&id).map(|member| member.name.clone()).or_else(left).unwrap_or_else(|| format!("host {id}"))
    }

    pub(super) fn join(
        &mut self,
        token_hash: &str,
        now_unix_ms: u64,
        member: Member,
        (request, key): (Option<String>, Option<KeyHash>),
    ) -> Result<Outcome, Refusal> {
        let token = self.tokens.get(token_hash).ok_or(Refusal::TokenUnknown)?;
        let lets_in = match token.purpose {
            TokenPurpose::JoinHost => MemberKind::Host,
            TokenPurpose::JoinQuorumServer => MemberKind::QuorumServer,
        };
        if member.kind != lets_in {
            return Err(Refusal::TokenForOther);
        }
        if token.used {
            return Err(Refusal::TokenUsed);
        }
        if now_unix_ms >= token.expires_unix_ms {
            return Err(Refusal::TokenExpired);
        }
        if let Some(known) = self.members.values().find(|known| known.uuid == member.uuid) {
            return Err(Refusal::MemberKnown(known.name.clone()));
        }
        let outcome = self.add_member(member)?;
        if let (Outcome::MemberAdded(id), Some(key)) = (&outcome, key) {
            self.member_keys.insert(*id, vec![key]);
        }
        if let Some(token) = self.tokens.get_mut(token_hash) {
            token.used = true;
            token.used_by = request.map(|request| UsedBy { request, unix_ms: now_unix_ms });
        }
        Ok(outcome)
    }

    pub(super) fn add_member(&mut self, mut member: Member) -> Result<Outcome, Refusal> {
        self.pool.as_ref().ok_or(Refusal::NoPool)?;
        check_name(&member.name)?;
        if self.member_named(&member.name).is_some() {
            return Err(Refusal::NameTaken(member.name));
        }
        if self.members.len() >= MEMBERS_MAX {
            return Err(Refusal::TooManyMembers(MEMBERS_MAX));
        }
        // Another machine has taken its place, or it was installed again. The earlier one still has the shared keys.
        let replaced = self.awaited_hosts().find(|awaited| awaited.name == member.name).map(|awaited| awaited.id);
        if let Some(replaced) = replaced {
            self.await_no_more(replaced);
        }
        let id = MemberId(self.next_member);
        self.next_member += 1;
        member.id = id;
        self.members.insert(id, member);
        Ok(Outcome::MemberAdded(id))
    }

    pub(super) fn update_member(&mut self, member: Member) -> Result<Outcome, Refusal> {
        check_name(&member.name)?;
        if self.member_named(&member.name).is_some_and(|other| other.id != member.id) {
            return Err(Refusal::NameTaken(member.name));
        }
        let known = self.members.get_mut(&member.id).ok_or(Refusal::NoSuchMember)?;
        if known.kind != member.kind || known.uuid != member.uuid {
            return Err(Refusal::OtherMember(known.name.clone()));
        }
        *known = member;
        Ok(Outcome::Done)
    }

    pub(super) fn remove_member(&mut self, id: MemberId) -> Result<Outcome, Refusal> {
        if self.awaited.contains(&id) {
            self.await_no_more(id);
            return Ok(Outcome::Done);
        }
        let member = self.members.get(&id).ok_or(Refusal::NoSuchMember)?;
        if member.kind == MemberKind::Host {
            let vms: Vec<&str> = self.vms_on(id).map(|vm| vm.name.as_str()).collect();
            if !vms.is_empty() {
                return Err(Refusal::HostInUse { host: member.name.clone(), vms: vms.join(", ") });
            }
            if self.hosts().count() == 1 {
                return Err(Refusal::LastHost(member.name.clone()));
            }
            self.shared_keys.known_outside = true;
        }
        self.members.remove(&id);
        self.forget_member(id);
        Ok(Outcome::Done)
    }

    /// An awaited host is lost for good.
    fn await_no_more(&mut self, id: MemberId) {
        self.awaited.remove(&id);
        self.shared_keys.known_outside = true;
        self.forget_member(id);
    }

    fn forget_member(&mut self, id: MemberId) {
        self.forget_snapshots_on(id);
        self.supports.remove(&id);
        self.storage_marks.remove(&id);
        self.forget_folders(|host, _| host == id);
        self.forget_maintenance(id);
        for vm in self.vms.values_mut() {
            vm.kept_on.remove(&id);
        }
        self.tells.remove(&id);
        self.audit_marks.remove(&id);
    }
}

//! The pool state with which a run begins.

use std::net::SocketAddr;

use ev_core::authority::AuthorityChange;
use ev_core::ids::{Generation, HostId, MemberId, NetworkId, PoolId};
use ev_core::pool::{
    Command, CpuFacts, Member, MemberKind, MemoryTracking, Network, Outcome, PoolInfo, PoolState, Stamped,
};
use ev_core::vm::{Boot, Desired, Devices, DiskConfig, Firmware, GuestSystem, Level, VmConfig};
use uuid::Uuid;

use super::world::{DISK, VM};

pub(crate) fn member(id: u64, kind: MemberKind) -> Member {
    let address: SocketAddr = "127.0.0.1:1".parse().expect("an address");
    Member {
        id: MemberId(id),
        uuid: Uuid::from_u128(u128::from(id)),
        name: format!("m{id}"),
        kind,
        peer: address,
        api: None,
        heartbeat_port: 1,
        link_port_base: 1,
        private: Vec::new(),
        cpu: CpuFacts::default(),
        qemu_version: String::new(),
        machines: Vec::new(),
        memory_tracking: MemoryTracking::Untried,
    }
}

/// A pool of two hosts and a quorum server with one PVM, in sync, wished to run.
pub(crate) fn first_state(level: Level) -> PoolState {
    let mut state = PoolState::default();
    let mut apply = |command| {
        let outcome = state.apply(Stamped { unix_ms: 0, by: None, command });
        assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
    };
    let pool = PoolInfo { id: PoolId(Uuid::from_u128(9)), name: "pool".to_owned() };
    let network = Network {
        id: NetworkId(Uuid::from_u128(8)),
        name: "vm".to_owned(),
        bridge: "ekbr-vm".to_owned(),
        settings: Default::default(),
    };
    let first = Box::new(member(1, MemberKind::Host));
    apply(Command::PoolCreate { pool, first, network, admin_token: String::new() });
    apply(Command::MemberAdd { member: Box::new(member(2, MemberKind::Host)) });
    apply(Command::MemberAdd { member: Box::new(member(3, MemberKind::QuorumServer)) });
    let config = VmConfig {
        vcpus: 1,
        memory_mib: 64,
        firmware: Firmware::Bios,
        firmware_disk: None,
        machine: "pc-q35-7.2".to_owned(),
        cpu_model: "qemu64".to_owned(),
        boot: Boot::Disk,
        disks: vec![DiskConfig::new(0, DISK, 512)],
        nics: Vec::new(),
        start_order: 0,
        system: GuestSystem::Linux,
        devices: Devices::default(),
        agent_port: false,
    };
    let host: HostId = MemberId(1);
    apply(Command::VmCreate { id: VM, name: "vm".to_owned(), config: Box::new(config), host });
    let hosts = [MemberId(1), MemberId(2)].into_iter().collect();
    apply(Command::VmPlace { id: VM, level, hosts });
    let change = AuthorityChange::ReplicaGood { disk: DISK, host: MemberId(2) };
    apply(Command::VmAuthority { id: VM, if_generation: Generation(2), change });
    apply(Command::VmDesire { id: VM, desired: Desired::Running });
    state
}

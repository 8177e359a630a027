//! This host as a record of the pool state.

use ev_api::ApiError;
use ev_core::ids::MemberId;
use ev_core::pool::{CpuFacts, Member as PoolMember, MemberKind};
use uuid::Uuid;

use crate::app::App;

/// # Errors
/// Its QEMU can't be used.
pub async fn own_record(app: &App, id: MemberId, uuid: Uuid) -> Result<PoolMember, ApiError> {
    let (qemu, accelerator) = app.qemu_facts().await?;
    let config = &app.config;
    Ok(PoolMember {
        id,
        uuid,
        name: config.name.clone(),
        kind: MemberKind::Host,
        peer: config.peer_address(),
        api: Some(config.api_address()),
        heartbeat_port: config.heartbeat_port,
        link_port_base: config.link_port_base,
        private: config.private_addresses.clone(),
        cpu: CpuFacts {
            model: app.machine.cpu_name.clone(),
            vendor: app.machine.cpu_vendor.clone(),
            flags: app.machine.cpu_features.clone(),
            accelerator: accelerator.name().to_owned(),
            offer: app.guest_support.offer(&app.qemu, qemu.version, &accelerator, &app.trial_user()).await,
        },
        qemu_version: qemu.version.to_string(),
        machines: qemu.machines.into_iter().filter(|machine| machine.starts_with("pc-q35-")).collect(),
        memory_tracking: app.memory_tracking(&accelerator).await,
    })
}

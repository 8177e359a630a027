//! Tells the pool when this host is not what the pool state says, such as after an upgrade of QEMU.

use std::sync::Arc;
use std::time::Duration;

use ev_core::features::FeatureLevel;
use ev_core::pool::Command;

use crate::app::App;
use crate::host::clock::unix_ms_now;
use crate::pool::member::Member;
use crate::pool::record::own_record;

/// How often it is looked. Nothing is run for that while QEMU's file is the same.
const INTERVAL: Duration = Duration::from_secs(10);

/// Runs until the task is ended.
pub async fn keep_true(app: Arc<App>, member: Arc<Member>) {
    let mut states = member.states();
    let mut trouble = String::new();
    loop {
        let Ok(known) =
            states.wait_for(|state| state.members.contains_key(&member.host)).await.map(|state| state.clone())
        else {
            return;
        };
        let Some(record) = known.members.get(&member.host) else { return };
        if record.cpu.accelerator == "kvm" {
            app.guest_support.remember_kvm();
        }
        let mut own = own_record(&app, record.id, record.uuid).await;
        // An older pool master would drop the models, and this host would report them again and again.
        if let Some(own) =
            own.as_mut().ok().filter(|_| known.features_at(unix_ms_now()) < FeatureLevel::PROCESSOR_MODELS)
        {
            own.cpu.offer.clone_from(&record.cpu.offer);
        }
        match own {
            Ok(own) if own == *record => trouble.clear(),
            Ok(own) => {
                tracing::info!("this host has changed: telling the pool");
                if let Err(error) = member.propose(Command::MemberUpdate { member: Box::new(own) }).await {
                    tracing::warn!(%error, "the pool does not know yet what has changed on this host");
                }
            }
            Err(error) if error.message != trouble => {
                tracing::error!(%error, "guests cannot run here");
                trouble = error.message;
            }
            Err(_) => {}
        }
        tokio::time::sleep(INTERVAL).await;
        app.guest_support.repeat_trial(&app.qemu, &app.trial_user()).await;
    }
}

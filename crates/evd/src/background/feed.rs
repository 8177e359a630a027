//! Looks at the pool for those who follow it.

use std::sync::Arc;
use std::time::Duration;

use ev_api::ApiError;
use ev_api::stream::{Object, VmFigures};
use ev_api::vm::VmView;
use ev_core::access::{Caller, Grant, Role, Scope};
use ev_core::ids::VmId;
use ev_core::pool::Author;
use tokio::time::Instant;

use crate::app::App;
use crate::feed::{Concerns, Told, stretch};
use crate::ops::alerts::events;
use crate::ops::members::hosts;
use crate::ops::vm::vms;
use crate::ops::{Call, jobs, pool};
use crate::pool::member::Member;

/// So often an object can change for a reader.
const INTERVAL: Duration = Duration::from_millis(250);

/// How often what costs more is looked at: the members, and the figures of all VMs.
const SLOW_INTERVAL: Duration = Duration::from_secs(1);

/// Runs until the task is ended.
pub async fn run(app: Arc<App>, member: Arc<Member>) {
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let by = Author::Root(member.host);
    // Every reader may see at least what this one sees of an object.
    let viewer = Caller::Token(Grant { role: Role::Viewer, on: Scope::Pool });
    let call = Call {
        app: Arc::clone(&app),
        member,
        by,
        caller: viewer,
        session: None,
        from: None,
        through: None,
        once: Arc::default(),
    };
    let mut members: Option<(Instant, Vec<Told>)> = None;
    loop {
        if !app.feed.has_readers() {
            members = None;
            app.feed.reader().await;
            // The first reader sees nothing of the pool before this look.
            ticks.reset_immediately();
        }
        ticks.tick().await;
        let is_due = members.as_ref().is_none_or(|(at, _)| at.elapsed() >= SLOW_INTERVAL);
        if is_due {
            match look_at_members(&call).await {
                Ok(told) => members = Some((Instant::now(), told)),
                Err(error) => tracing::debug!(%error, "the members can't be shown to those who follow the pool"),
            }
        }
        let Ok((vms, figures)) = look_at_vms(&call) else { continue };
        let mut told = members.as_ref().map_or_else(Vec::new, |(_, told)| told.clone());
        told.extend(vms);
        told.extend(look_at_rest(&call).await);
        app.feed.tell(told, is_due.then_some(figures));
    }
}

async fn look_at_members(call: &Call) -> Result<Vec<Told>, ApiError> {
    let mut pool = pool::show(call).await?;
    pool.alerts.clear();
    let mut short = pool.clone();
    (short.networks, short.vms) = (Vec::new(), 0);
    (short.forecast, short.network_forecast, short.all_hosts_lost) = Default::default();
    let in_short = |object| Concerns::All { in_short: stretch(&object) };
    let mut told = vec![Told::new(&Object::Pool(Box::new(pool)), in_short(Object::Pool(Box::new(short))))];
    for host in hosts::list(call)? {
        let short = hosts::without_machine(host.clone());
        told.push(Told::new(&Object::Host(Box::new(host)), in_short(Object::Host(Box::new(short)))));
    }
    Ok(told)
}

fn look_at_vms(call: &Call) -> Result<(Vec<Told>, Vec<VmFigures>), ApiError> {
    let (mut figures, state) = (Vec::new(), call.state());
    let load = |vm: VmId| {
        let active = state.vms.get(&vm)?.authority.active?;
        call.member.live.load_of(active, vm)
    };
    let vms = vms::list(call)?.into_iter().map(|mut vm| {
        let processor_permille = load(VmId(vm.uuid)).unwrap_or_default();
        figures.push(VmFigures { processor_permille, ..take_figures(&mut vm) });
        let concerns = Concerns::Vm(VmId(vm.uuid));
        Told::new(&Object::Vm(Box::new(vm)), concerns)
    });
    let vms = vms.collect();
    Ok((vms, figures))
}

/// What changes all the time is told apart from the VM.
fn take_figures(vm: &mut VmView) -> VmFigures {
    let (mut read_bytes, mut write_bytes) = (0, 0);
    for disk in &mut vm.disks {
        read_bytes += std::mem::take(&mut disk.read_bytes);
        write_bytes += std::mem::take(&mut disk.write_bytes);
    }
    let level3 = vm.level3.clone();
    if let Some(level3) = &mut vm.level3 {
        *level3 = level3.without_figures();
    }
    VmFigures { vm: vm.uuid, processor_permille: 0, read_bytes, write_bytes, level3 }
}

async fn look_at_rest(call: &Call) -> Vec<Told> {
    let alerts = events::alerts_now(call, &call.state()).await.into_iter().map(|alert| {
        let concerns = Concerns::Named(alert.object.clone());
        Told::new(&Object::Alert(Box::new(alert)), concerns)
    });
    let jobs = jobs::list(call).unwrap_or_default().into_iter().map(|job| {
        // Without a VM there are zeros. Only somebody who may see the whole pool may see those.
        let concerns = Concerns::Vm(VmId(job.vm));
        Told::new(&Object::Job(Box::new(job)), concerns)
    });
    alerts.chain(jobs).collect()
}

//! The membership over the daemon's life: taken up at the start, kept true, given up when the pool removed this host.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use ev_core::pool::PoolState;
use ev_pool::StartError;

use super::member::Member;
use super::papers::{MemberFile, PapersError, Phase};
use super::{join, repair};
use crate::app::App;
use crate::uplinks;

/// How often the membership is looked at.
const INTERVAL: Duration = Duration::from_secs(1);
/// How often files that could not be used are tried again.
const REPAIR_INTERVAL: Duration = Duration::from_secs(5);

/// Takes up the membership that lies on disk, if there is one. If its files can't be used, this daemon stays up and says what to do, and tries
/// again until a person has done it.
///
/// # Errors
/// It can't be started for another reason, such as an address that is in use.
pub async fn take_up(app: &Arc<App>) -> anyhow::Result<()> {
    let started = start(app).await;
    let Some(trouble) = started.as_ref().err().and_then(trouble_of) else { return started };
    tracing::error!("{trouble}");
    app.set_trouble(Some(trouble));
    let app = Arc::clone(app);
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(REPAIR_INTERVAL).await;
            match start(&app).await {
                Ok(()) => return app.set_trouble(None),
                Err(error) => app.set_trouble(Some(trouble_of(&error).unwrap_or_else(|| format!("{error:#}")))),
            }
        }
    });
    Ok(())
}

/// What to tell a person about files of the membership that can't be used.
fn trouble_of(error: &anyhow::Error) -> Option<String> {
    let papers = error.downcast_ref::<PapersError>().map(ToString::to_string);
    papers.or_else(|| error.downcast_ref::<StartError>().map(ToString::to_string))
}

/// Takes up the membership once.
///
/// # Errors
/// Its files can't be used, or an address is in use.
pub async fn start(app: &Arc<App>) -> anyhow::Result<()> {
    app.papers.finish_taking_keys()?;
    let Some(file) = repair::membership(app)? else { return Ok(()) };
    match file.phase {
        Phase::Creating => {
            tracing::warn!(pool = %file.pool_name, "the making of a pool was interrupted; it is undone");
            app.papers.remove()?;
        }
        Phase::Joining | Phase::Member => {
            let member = app.start_member(&file).await.context("cannot take up the membership in the pool")?;
            app.set_member(Some(Arc::clone(&member)));
            tokio::spawn(settle(Arc::clone(app), member, file));
        }
    }
    Ok(())
}

/// Finishes a join that was interrupted.
async fn settle(app: Arc<App>, member: Arc<Member>, file: MemberFile) {
    if file.phase == Phase::Joining {
        while let Err(error) = join::arrive(&app, &member, &file).await {
            tracing::warn!(%error, "the join goes on");
            tokio::time::sleep(INTERVAL).await;
        }
    }
}

/// Ends only with a failure that this process cannot go on after.
///
/// # Errors
/// The consensus has stopped.
pub async fn watch(app: Arc<App>) -> anyhow::Result<()> {
    let mut memberships = app.memberships();
    loop {
        let current = memberships.borrow_and_update().clone();
        let Some(member) = current else {
            memberships.changed().await?;
            continue;
        };
        tokio::select! {
            biased;
            // A membership that was taken out of service stops its consensus itself.
            changed = memberships.changed() => changed?,
            reason = needs_restart(&member) => {
                anyhow::bail!("the pool state's consensus has stopped ({reason}); start evd again");
            }
            true = member.node.removed() => was_removed(&app, &member).await,
            () = removed(&member) => was_removed(&app, &member).await,
        }
    }
}

/// Ends with the reason when the consensus has stopped and the system disk works. A daemon that could not start again would
/// look like a dead host, although its VMs run. Without a quorum server it must look so: the other host continues only if this one is silent.
async fn needs_restart(member: &Member) -> String {
    let reason = member.node.failed().await;
    while !member.node.can_start_again() && !member.state().decides_by_isolation() {
        tokio::time::sleep(INTERVAL).await;
    }
    member.node.status().stopped.unwrap_or(reason)
}

/// Until the pool state shows that this host was in the pool and no longer is.
async fn removed(member: &Member) {
    let is_removed = |state: &PoolState| state.is_removed(member.host);
    loop {
        if is_removed(&member.state()) {
            return;
        }
        let mut states = member.states();
        let _ = tokio::time::timeout(INTERVAL, states.wait_for(|state| is_removed(state))).await;
    }
}

async fn was_removed(app: &Arc<App>, member: &Arc<Member>) {
    tracing::warn!(pool = %member.pool_name, "the pool has removed this host");
    leave(app, member).await;
}

/// Gives up the membership. The disks of VMs stay.
pub async fn leave(app: &Arc<App>, member: &Arc<Member>) {
    let _changing = app.changing.lock().await;
    tracing::warn!(pool = %member.pool_name, "this host belongs to no pool now");
    app.set_member(None);
    member.stop().await;
    // End the detours before the papers are removed. If this process dies in between, the next process still finds the
    // papers, and leaves the pool again.
    if let Err(error) = uplinks::end_detours(&app.config.run_dir).await {
        tracing::warn!(%error, "could not end the detours of this host; restart it, or run `evd --end-detours`");
    }
    if let Err(error) = app.papers.remove() {
        tracing::error!(%error, "what this host knew of the pool could not be removed");
    }
}

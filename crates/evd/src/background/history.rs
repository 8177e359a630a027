//! Keeps the history of all VMs on this host. The pool master notes it, and the other hosts ask the pool master for what they lack.
//!
//! If the daemon of the pool master was restarted, its memory is empty. Then it asks another host.

use std::sync::Arc;
use std::time::Duration;

use ev_core::pool::{Member as PoolMember, PoolState};
use ev_core::vm::Vm;

use crate::between_hosts::{HistoryNews, ListHistoryHere};
use crate::history::Sample;
use crate::host::clock::unix_ms_now;
use crate::pool::member::Member;
use crate::remote;

/// How often the pool master notes what it has heard.
const NOTE_INTERVAL: Duration = Duration::from_secs(1);
/// How often the other hosts ask for the newest seconds. These are lost if the pool master dies.
const ASK_INTERVAL: Duration = Duration::from_secs(2);
/// Between two parts of a long history.
const PART_PAUSE: Duration = Duration::from_millis(100);
/// How long another host may take to answer.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Runs until the task is ended.
pub async fn keep(member: Arc<Member>) {
    // This host has everything before the second `known_s`. `is_whole`: the other host had nothing newer.
    let (mut known_s, mut is_whole) = (0, false);
    loop {
        let (state, is_master) = (member.state(), member.is_master());
        member.history.retain(|vm| state.vms.contains_key(&vm));
        if is_master {
            let now_s = unix_ms_now() / 1_000;
            let samples: Vec<_> = state.vms.values().map(|vm| (vm.id, sample(&member, vm))).collect();
            member.history.note(now_s, &samples);
            known_s = if is_whole { now_s } else { known_s };
        }
        let source = match (is_master, is_whole) {
            (true, true) => None,
            (true, false) => other_host(&member, &state),
            (false, _) => master(&member, &state),
        };
        let mut pause = if is_master { NOTE_INTERVAL } else { ASK_INTERVAL };
        if let Some(news) = ask(&member, source, known_s).await {
            member.history.learn(&news);
            (known_s, is_whole) = (news.ends_s, news.is_all);
            pause = if is_whole { pause } else { PART_PAUSE };
        }
        tokio::time::sleep(pause).await;
    }
}

fn sample(member: &Member, vm: &Vm) -> Sample {
    let Some(active) = vm.authority.active else { return Sample::default() };
    Sample { processor_permille: member.live.load_of(active, vm.id), level3: member.live.level3_of(active, vm.id) }
}

fn master<'a>(member: &Member, state: &'a PoolState) -> Option<&'a PoolMember> {
    state.members.get(&member.node.leader()?.member).filter(|master| master.id != member.host)
}

fn other_host<'a>(member: &Member, state: &'a PoolState) -> Option<&'a PoolMember> {
    state.hosts().find(|host| host.id != member.host && member.is_online(host.id))
}

/// `None`: the host did not answer, or is of an older release, which has no history.
async fn ask(member: &Member, host: Option<&PoolMember>, known_s: u64) -> Option<HistoryNews> {
    let asked = remote::ask(member, host?, ListHistoryHere { known_s });
    tokio::time::timeout(TIMEOUT, asked).await.ok()?.ok()
}

//! Metrics of the copies between sites.

use std::fmt;
use std::time::Duration;

use ev_api::site::CopyState;

use crate::Seen;
use crate::write::Writer;

pub fn write(out: &mut Writer<'_>, seen: &Seen) -> fmt::Result {
    let here = || seen.vms.iter().filter_map(|vm| vm.sites.here.as_deref()).filter(|one| one.state.is_copy());
    let copies = || {
        let there = seen.vms.iter().flat_map(|vm| &vm.sites.copies).filter(|one| one.state.is_copy());
        let there = there.map(|one| ([("vm", one.vm.as_str()), ("site", one.site.as_str())], one.state, one.taken));
        there.chain(here().map(|one| ([("vm", one.vm.as_str()), ("site", "")], one.state, one.taken)))
    };
    out.gauge(
        "site_copy_current",
        "1: the VM's copy is younger than two intervals and a minute. site: the standby site, or empty for a copy in this pool.",
        copies().map(|(labels, state, _)| (labels, u32::from(state == CopyState::Current))),
    )?;
    out.gauge(
        "site_copy_timestamp_seconds",
        "The instant of the copy's newest state. Absent before the first one.",
        copies().filter_map(|(labels, _, taken)| Some((labels, taken?.as_second()))),
    )?;
    let rounds = || here().filter_map(|one| Some(([("vm", one.vm.as_str())], one.last_round?)));
    let sent = rounds().map(|(labels, round)| (labels, round.sent_bytes));
    out.gauge("site_round_sent_bytes", "The traffic of the last round for a copy in this pool.", sent)?;
    let times = rounds().map(|(labels, round)| (labels, Duration::from_millis(round.took_ms).as_secs_f64()));
    out.gauge("site_round_duration_seconds", "The time that this round has taken.", times)
}

//! What would become of the VMs if something failed now, as `pool-show` prints it.

use ev_api::forecast::{
    BackupState, BootProof, FailureKind, Fate, ForecastView, NetworkForecastView, NetworkKind, OutlookView,
    RecoveryView,
};

use super::backup::age;
use super::site_list;
use crate::output::table;

/// VMs that are named for one failure. Of more, only the number is told.
const NAMED_MAX: usize = 8;

/// `hosts` is their number, and `recoveries` says what their loss would leave.
pub fn forecast_table(
    forecast: &[ForecastView],
    networks: &[NetworkForecastView],
    (hosts, recoveries): (usize, &[RecoveryView]),
) -> String {
    let of_members = forecast.iter().map(|one| {
        let what = match one.failure {
            FailureKind::Host => format!("host {}", one.member),
            FailureKind::Storage => format!("storage of {}", one.member),
            FailureKind::QuorumServer => format!("quorum server {}", one.member),
        };
        [what, becomes(&one.vms)]
    });
    let of_networks = networks.iter().map(|one| {
        let network = match one.kind {
            NetworkKind::Vm => format!("network {}", one.network),
            NetworkKind::Management | NetworkKind::PrivateLink | NetworkKind::Other => one.network.clone(),
        };
        let of_host = |host| format!("{host}'s connection to {network}");
        let what = one.host.as_ref().map_or_else(|| network.clone(), of_host);
        [what, all_become(one.affected.iter().collect(), one.unaffected)]
    });
    let all_hosts = match hosts {
        1 => "the only host is lost",
        2 => "both hosts are lost",
        _ => "all hosts are lost",
    };
    let of_all = (!recoveries.is_empty()).then(|| [all_hosts.to_owned(), what_is_left(recoveries)]);
    table(["IF THIS FAILS NOW", "WHAT HAPPENS TO THE VMS"], of_members.chain(of_networks).chain(of_all))
}

/// Names each VM. Those without a good backup come first, then the oldest backups.
fn what_is_left(recoveries: &[RecoveryView]) -> String {
    let mut sorted: Vec<&RecoveryView> = recoveries.iter().collect();
    sorted.sort_by_key(|vm| (vm.last_backup, &vm.name));
    sorted.into_iter().map(recovery).collect::<Vec<_>>().join("\n")
}

fn recovery(vm: &RecoveryView) -> String {
    if vm.sites.is_copy() {
        return format!("{} belongs to another site, and loses its copy here", vm.name);
    }
    let copy = vm.sites.copies.first().and_then(|copy| Some((&copy.site, site_list::age(copy.taken?))));
    let boot = match (vm.last_proven_boot, vm.boot_proof) {
        (Some(time), _) => format!("last proven boot {}", age(time)),
        (None, BootProof::Never) => "no drill has proved a boot".to_owned(),
        (None, BootProof::Proved | BootProof::Unknown) => "last proven boot unknown".to_owned(),
    };
    let fate = match (vm.last_backup, vm.backup_state) {
        (Some(time), _) => format!("can be restored: backed up {}, {boot}", age(time)),
        (None, BackupState::None) if copy.is_some() => "has no backup".to_owned(),
        (None, BackupState::Damaged) if copy.is_some() => "has only damaged backups".to_owned(),
        (None, BackupState::None) => "is lost: it has no backup".to_owned(),
        (None, BackupState::Damaged) => "may be lost: all its backups are damaged".to_owned(),
        (None, BackupState::Good | BackupState::Unknown) => {
            "has unknown backups: a target has not been listed yet".to_owned()
        }
    };
    let start = copy.map(|(site, age)| format!("can start on the standby site {site}: its copy is {age} old. It "));
    format!("{} {}{fate}", vm.name, start.unwrap_or_default())
}

fn becomes(vms: &[OutlookView]) -> String {
    match vms {
        [one] if one.fate == Fate::Continues => format!("{} continues", one.name),
        _ => {
            let worse: Vec<&OutlookView> = vms.iter().filter(|vm| vm.fate != Fate::Continues).collect();
            let unaffected = vms.len() - worse.len();
            all_become(worse, unaffected)
        }
    }
}

/// `unaffected` is the number of the other VMs.
fn all_become(mut worse: Vec<&OutlookView>, unaffected: usize) -> String {
    worse.sort_by(|a, b| (a.fate, &a.name).cmp(&(b.fate, &b.name)));
    let mut lines: Vec<String> = worse.iter().take(NAMED_MAX).map(|vm| line(vm)).collect();
    let left_out = &worse[lines.len()..];
    let words = [(Fate::Stops, "stop"), (Fate::Restarts, "restart"), (Fate::Continues, "can't be reached")];
    for (fate, word) in words {
        let more = left_out.iter().filter(|vm| vm.fate == fate).count();
        lines.extend((more > 0).then(|| format!("{more} more {word}")));
    }
    match (worse.len(), unaffected) {
        (0, 0) => lines.push("no VM is affected".to_owned()),
        (_, 0) => {}
        (0, 1) => lines.push("the VM continues".to_owned()),
        (0, all) => lines.push(format!("all {all} continue")),
        (_, 1) => lines.push("1 other continues".to_owned()),
        (_, others) => lines.push(format!("{others} others continue")),
    }
    lines.join("\n")
}

fn line(vm: &OutlookView) -> String {
    let until = vm.until.as_ref().map_or_else(String::new, |until| format!(" until {until}"));
    let fate = match vm.fate {
        Fate::Stops => format!("stops{until}"),
        Fate::Restarts => "restarts".to_owned(),
        Fate::Continues => "continues".to_owned(),
    };
    let promise = if vm.less_than_promised { ". Its level promises more" } else { "" };
    format!("{} {fate}: {}{promise}", vm.name, vm.why)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn vm(name: &str, fate: Fate) -> OutlookView {
        OutlookView {
            vm: uuid::Uuid::nil(),
            name: name.to_owned(),
            fate,
            why: "beta has its disks".to_owned(),
            until: Some("alpha is back".to_owned()),
            less_than_promised: fate == Fate::Stops,
            cut_off: false,
        }
    }

    #[test]
    fn the_worst_is_named_first_and_the_rest_is_counted() {
        let (web, db, shop) = (vm("web", Fate::Restarts), vm("db", Fate::Stops), vm("shop", Fate::Continues));
        assert_eq!(becomes(&[]), "no VM is affected");
        assert_eq!(becomes(std::slice::from_ref(&shop)), "shop continues");
        assert_eq!(becomes(&[shop.clone(), shop.clone()]), "all 2 continue");
        assert_eq!(
            becomes(&[web, db, shop]),
            "db stops until alpha is back: beta has its disks. Its level promises more\n\
             web restarts: beta has its disks\n1 other continues"
        );
        let many: Vec<OutlookView> = (0..10).map(|number| vm(&format!("vm{number}"), Fate::Restarts)).collect();
        assert!(becomes(&many).ends_with("vm7 restarts: beta has its disks\n2 more restart"));
    }

    #[test]
    fn the_loss_of_both_hosts_names_vms_without_a_backup_first_and_does_not_call_unknown_backups_missing() {
        let ago = |hours| Some(jiff::Timestamp::now() - jiff::SignedDuration::from_hours(hours));
        let vm = |name: &str, backup_state, last_backup, boot_proof, last_proven_boot| RecoveryView {
            vm: uuid::Uuid::nil(),
            name: name.to_owned(),
            backup_state,
            last_backup,
            boot_proof,
            last_proven_boot,
            sites: ev_api::site::VmSitesView::default(),
        };
        let vms = [
            vm("db", BackupState::Good, ago(5), BootProof::Proved, ago(72)),
            vm("mail", BackupState::Good, ago(9), BootProof::Unknown, None),
            vm("shop", BackupState::None, None, BootProof::Never, None),
            vm("web", BackupState::Unknown, None, BootProof::Never, None),
        ];
        assert_eq!(
            what_is_left(&vms),
            "shop is lost: it has no backup\n\
             web has unknown backups: a target has not been listed yet\n\
             mail can be restored: backed up 9 h ago, last proven boot unknown\n\
             db can be restored: backed up 5 h ago, last proven boot 3 days ago"
        );
    }

    #[test]
    fn a_vm_that_runs_but_cannot_be_reached_is_named() {
        let why = "its clients can't reach it over this network".to_owned();
        let web = OutlookView { why, cut_off: true, ..vm("web", Fate::Continues) };
        let (network, host) = ("shop".to_owned(), Some("alpha".to_owned()));
        let one = NetworkForecastView { kind: NetworkKind::Vm, network, host, unaffected: 2, affected: vec![web] };
        let text = forecast_table(&[], &[one], (2, &[]));
        assert!(text.contains("alpha's connection to network shop"), "{text}");
        assert!(text.contains("web continues: its clients can't reach it over this network"), "{text}");
        assert!(text.contains("2 others continue"), "{text}");
    }
}

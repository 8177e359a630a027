//! A disk grows, and old devices work, while a host dies under a writing guest.

use ev_tests::{BESIDE_LOAD, Load, Pool, Protected, System, TestLab, TinyGuest, TinyImage};

use super::{KVM, LIMIT, protected};
use crate::firmware::ask;
use crate::growth::{grow, has_last_mib, has_size};

#[test]
fn a_grown_disk_outlasts_a_takeover() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = protected(&lab, Pool::create(&lab));
    let before = system.protected("h1");
    grow(system.pool, "h1", 300);
    has_size(&lab, 300);
    system.protected_anew("h1", &before);
    system.kill_active(&stream, "h1");
    system.assert_runs_with("h2", KVM);
    has_last_mib(&lab, 300);
    system.unnoticed(stream, &["h1", "h2"]);
}

#[test]
fn a_guest_with_ide_and_the_old_adapter_loses_no_write_in_a_takeover() {
    let lab = TestLab::up(2, 1);
    let hardware = ["--windows", "--disk-bus", "ide", "--nic-kind", "realtek"];
    let (system, stream) = System::start(&lab, &TinyImage::find_for_pc().light(), 2, &hardware).with_client();
    ask(&lab, "bytes on its IDE disk", |guest| guest.fill(BESIDE_LOAD.0, 4, 7));
    let load = Load::start(&lab, 0, || TinyGuest::connect_patiently(TinyImage::ADDRESS));
    load.wait_for_more(5, LIMIT);
    system.assert_has_short_pauses("h1");
    system.kill_active(&stream, "h1");
    system.assert_runs_with("h2", KVM);
    load.wait_for_more(5, LIMIT);
    ask(&lab, "the same bytes", |guest| guest.check(BESIDE_LOAD.0, 4, 7));
    Protected { lab: &lab, pool: system.pool, vm: system.vm }.assert_nothing_lost(load);
    system.unnoticed(stream, &["h1", "h2"]);
}

#[test]
fn a_changed_cd_is_read_through_a_takeover() {
    let lab = TestLab::up(2, 1);
    let (system, stream, _) = crate::cds::changes_and_takes_over(&lab, "sata");
    system.assert_runs_with("h2", KVM);
    system.unnoticed(stream, &["h1", "h2"]);
}

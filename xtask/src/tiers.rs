//! Says which tests each tier runs, as filters of cargo-nextest. [`crate::needs`] says which tests `--kvm` runs.
//!
//! Each change runs one end-to-end scenario for each level and each kind of fault, and nearly all other tests. Add a scenario to that
//! list only if its kind of fault is not in it yet: the run must end within 90 minutes on a machine that is four times slower than usual.

/// What the scenario covers, and the name of its test below `tests/tests/scenarios/`.
const EACH_CHANGE: [(&str, &str); 28] = [
    ("Level 1, a dead host", "level1_failover::a_level_1_guest_is_restarted_on_the_other_host"),
    (
        "Level 2, a dead host",
        "level2_failover::a_guest_survives_the_death_of_either_host_with_all_that_was_acknowledged",
    ),
    ("Level 3, a dead host", "level3::a_host_dies_and_the_guest_does_not_notice"),
    ("QEMU 10.0", "level3::a_host_dies_and_a_guest_of_qemu_10_does_not_notice"),
    ("a failed disk", "disks::a_failed_disk_under_the_guest_is_served_from_the_other_host"),
    ("full disks", "full_disks::a_guest_waits_while_the_storage_of_both_hosts_is_full_and_loses_no_row"),
    ("a damaged replica", "bad_input::garbage_in_metadata_costs_a_copy_at_most"),
    ("storage in an older state", "set_back::a_replica_that_was_set_back_is_not_served_and_is_copied_anew"),
    ("snapshots", "snapshots::a_snapshot_is_the_same_on_both_hosts_and_the_guest_goes_back_to_it"),
    ("backups", "backups::a_backup_reads_little_after_a_takeover_and_is_restored_in_both_ways"),
    ("a lost last replica", "backups::restores::a_backup_is_restored_over_a_vm_whose_files_are_damaged_or_gone"),
    ("a lost site", "standby_site::failover::an_old_site_that_returns_is_a_conflict_and_its_writes_stay_as_a_snapshot"),
    ("cut networks", "networks::all_networks_between_the_hosts_cut_leave_one_owner_that_goes_on"),
    ("a power failure of both hosts", "hosts::both_hosts_killed_at_once_come_back_by_themselves_with_everything"),
    ("a frozen host", "hosts::a_host_frozen_past_its_lease_does_no_harm_when_it_thaws"),
    ("killed programs", "programs::a_killed_evd_or_am_leaves_the_guest_running_and_a_killed_qemu_is_started_again"),
    (
        "a lost pool master and quorum server",
        "hosts::the_death_of_the_pool_master_and_of_the_quorum_server_is_not_seen_by_a_guest_elsewhere",
    ),
    (
        "a move, and devices for a running guest",
        "hardware::a_guest_moves_with_the_devices_that_it_got_while_it_ran_and_its_client_misses_nothing",
    ),
    (
        "two hosts without a quorum server",
        "isolation::either_host_continues_the_vms_of_the_other_one_and_takes_it_back",
    ),
    ("a move that the new host refuses", "hand_over::a_guest_that_its_new_host_cannot_load_continues_where_it_was"),
    ("CDs for a running guest", "cds::a_guest_keeps_a_cd_that_it_uses_unless_a_person_insists"),
    ("alerts", "alerts::each_receiver_hears_of_a_dead_host_within_ten_seconds"),
    (
        "a dead host under a page of the console",
        "console::the_page_continues_when_the_host_that_served_it_dies_and_says_when_it_is_old",
    ),
    (
        "a page of the console without a pool master or a role",
        "console::without_a_pool_master_or_a_role_the_page_says_so_and_keeps_what_was_entered",
    ),
    (
        "one alert for one cause",
        "causes::protecting_two_vms_raises_no_warning_and_the_death_of_their_host_is_one_alert",
    ),
    ("the commands of earlier releases", "released::each_command_and_flag_of_the_releases_is_still_known"),
    (
        "the API of earlier releases",
        "released::each_route_and_json_field_of_the_release_still_exists_and_no_request_needs_more",
    ),
    ("strangers and rubbish on every port", "bad_input::rubbish_on_every_port_disturbs_nobody"),
];

/// The crates whose tests only compute.
pub const DECISIONS: [&str; 4] = ["ev-types", "ev-engines", "ev-core", "ev-sim"];

/// Selects the scenarios that run only with `--long`. Some have as many VMs as the machine can bear, and measure what the product
/// costs. Some install the packages, and some take many snapshots or backups.
const LONG: &str = "binary(scenarios) & test(/^(bridges|busy|installer|packages|power|setup|small_machines|upgrades|usb|week)::|each_of_twenty_snapshots|^standby_site::series::|^backups::(series|database|distance)::/)";

/// Other tests that take long or only measure. They run only with `--all`.
const SLOW_TESTS: [&str; 43] = [
    "a_ups_is_an_alert_within_ten_seconds_and_its_silence_ends_none",
    "a_dead_fan_and_a_dead_power_supply_are_alerts_until_the_board_says_otherwise",
    "a_damaged_registry_is_named_and_hides_no_file",
    "a_small_file_needs_under_a_tenth_of_a_disk_with_4_gib",
    "the_drives_of_windows_are_browsed_beside_a_damaged_file_system",
    "debians_shim_starts_with_each_signature_alone_and_an_old_vm_learns_the_new_one",
    "only_the_new_key_opens_the_target_although_its_replacement_is_cut_off_and_repeated",
    "the_cache_hides_no_loss_from_a_restore_a_proof_or_a_new_backup",
    "a_new_backup_does_not_build_on_a_pack_that_the_target_has_lost",
    "damage_in_the_cache_is_not_blamed_on_the_target",
    "restic_forget_by_days_keeps_whole_backups_of_each_vm",
    "the_lock_of_a_program_that_was_killed_on_this_host_is_removed_at_once",
    "a_check_that_has_replaced_a_bad_index_reports_no_lost_data",
    "each_damage_of_each_file_costs_only_the_backups_that_plain_restic_loses",
    "closed_connections_are_no_damage_and_never_shorten_the_list",
    "an_append_only_server_works_beside_a_bad_snapshot_file_and_keeps_the_old_key",
    "a_new_pool_lists_3000_distant_backups_and_restores_the_newest_within_five_minutes",
    "a_backup_is_whole_although_its_lock_is_removed_and_its_data_is_pruned",
    "an_unreadable_lock_delays_backups_only_until_it_is_stale",
    "a_bad_snapshot_file_stops_no_restore_backup_or_deletion_and_a_check_puts_it_aside",
    "an_nfs_share_is_a_target_and_holds_nothing_up_when_it_hangs",
    "an_smb_share_is_a_target_and_holds_nothing_up_when_it_hangs",
    "an_s3_server_with_virtual_hosts_is_reached_through_a_proxy",
    "a_rest_server_with_a_certificate_of_the_system_is_reached_through_each_kind_of_proxy",
    "the_settings_of_roots_ssh_apply_but_its_keys_only_to_a_target_without_a_key",
    "the_last_whole_backup_is_not_deleted_although_all_newer_ones_look_good",
    "the_backup_after_a_failed_restore_is_whole_without_a_check_by_hand",
    "each_of_100_backups_restores_although_the_program_is_killed",
    "damage_stops_retention_and_the_backup_after_a_check_is_whole",
    "a_full_or_frozen_target_an_unreadable_disk_and_a_wrong_key_list_no_backup",
    "the_lock_of_a_dead_host_stops_no_backup_and_delays_retention_only_for_a_time",
    "holes_cost_nothing_and_a_wrong_or_lost_base_only_costs_reading",
    "openssh_is_a_target_only_with_its_known_host_key",
    "an_s3_server_is_a_target",
    "an_append_only_rest_server_keeps_all_and_no_backup_builds_on_its_damage",
    "files_and_folders_of_a_guest_are_extracted",
    "a_guest_with_nothing_to_do_is_seen_to_rest_and_a_busy_one_is_not",
    "an_emulated_guests_clock_is_late_by_its_pauses_which_is_measured",
    "a_guest_that_rests_is_not_looked_through_in_the_pause_and_no_page_is_missed",
    "processors_run_the_code_that_another_one_has_just_changed",
    "ten_readers_see_each_change_within_a_second_and_cost_little",
    "a_page_stays_small_and_quick_however_long_it_is_open",
    "the_same_holds_in_100_000_schedules",
];

/// The scenarios of [`EACH_CHANGE`], and all other tests but [`SLOW_TESTS`].
pub fn each_change() -> String {
    let slow = SLOW_TESTS.map(|name| format!("test(/::{name}$/)")).join(" | ");
    format!("(not (binary(scenarios) | {slow})) | {}", chosen_scenarios())
}

fn chosen_scenarios() -> String {
    EACH_CHANGE.map(|(_, name)| format!("test(={name})")).join(" | ")
}

pub fn all() -> String {
    format!("not ({LONG})")
}

pub fn long() -> String {
    LONG.to_owned()
}

/// The tests of a tier that only compute.
pub fn decisions(tier: &str) -> String {
    format!("({tier}) & ({})", of_decisions())
}

/// The other tests of a tier.
pub fn programs(tier: &str) -> String {
    format!("({tier}) & not ({})", of_decisions())
}

fn of_decisions() -> String {
    DECISIONS.map(|name| format!("package({name})")).join(" | ")
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::run::workspace;

    #[test]
    fn each_named_test_exists() {
        let folder = workspace().join("tests/tests/scenarios");
        for (_, name) in EACH_CHANGE {
            let (module, function) = name.rsplit_once("::").expect("a module and a function");
            let module = module.replace("::", "/");
            let files = [folder.join(format!("{module}.rs")), folder.join(&module).join("mod.rs")];
            let text = files.iter().find_map(|file| fs::read_to_string(file).ok()).unwrap_or_default();
            assert!(text.contains(&format!("fn {function}()")), "{name} does not exist: correct or remove it");
        }
        let of = |name: &str| fs::read_to_string(workspace().join("crates").join(name)).expect("the tests are there");
        let files = [
            "ev-backup/tests/backups/bad_files.rs",
            "ev-backup/tests/backups/distance.rs",
            "ev-backup/tests/backups/each_file.rs",
            "ev-backup/tests/backups/faults.rs",
            "ev-backup/tests/backups/files.rs",
            "ev-backup/tests/backups/keys.rs",
            "ev-backup/tests/backups/locks.rs",
            "ev-backup/tests/backups/plain_restic.rs",
            "ev-backup/tests/backups/tools/shares.rs",
            "ev-backup/tests/backups/tools/web.rs",
            "ev-backup/tests/backups/tools.rs",
            "ev-vm/tests/checkpoint.rs",
            "ev-vm/tests/clock.rs",
            "ev-vm/tests/secure_boot.rs",
            "evd/tests/sensors.rs",
            "evd/tests/load.rs",
            "evd/tests/console.rs",
            "ev-sim/tests/isolation.rs",
        ];
        let text = files.map(of).concat();
        for name in SLOW_TESTS {
            assert!(text.contains(&format!("fn {name}()")), "{name} does not exist: correct or remove it");
        }
    }
}

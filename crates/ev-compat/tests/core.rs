//! The pool state and its commands, as earlier releases wrote them and as later ones may.
//!
//! The tests are here because what they compile takes a minute longer in `ev-core`, which is optimised.

use ev_compat::{add_fields, check_saved_json, later_fields, samples, to_json};
use ev_core::authority::{Authority, Origin};
use ev_core::ids::{DiskId, MacAddress, MemberId, NetworkId, StorageId};
use ev_core::pool::{AdminTokenInfo, Command, DeviceWork, Job, JobKind, PoolState, Receiver, Stamped, When};
use ev_core::replica_place::{ReplicaPlace, StorageFolder};
use ev_core::report::{AmReport, EndCause, GuestState, ReplicaState};
use ev_core::vm::{Boot, Devices, DiskConfig, FIRMWARE_DISK_PLACE, Firmware, GuestSystem, NicConfig, VmConfig};
use proptest::prelude::*;

#[test]
fn states_and_commands_of_each_release_are_read() {
    check_saved_json::<Stamped>("command");
    check_saved_json::<PoolState>("pool_state");
}

proptest! {
    #[test]
    fn fields_of_a_later_release_are_ignored_at_any_depth(fields in later_fields()) {
        for state in samples::<PoolState>("pool_state") {
            let text = to_json(&add_fields(&state, &fields));
            prop_assert_eq!(serde_json::from_slice::<PoolState>(&text).unwrap(), state);
        }
        for command in samples::<Stamped>("command") {
            let text = to_json(&add_fields(&command, &fields));
            prop_assert_eq!(serde_json::from_slice::<Stamped>(&text).unwrap(), command);
        }
    }
}

#[test]
fn a_state_that_has_only_the_hashes_of_tokens_is_read() {
    let mut json = serde_json::to_value(&samples::<PoolState>("pool_state")[0]).unwrap();
    json["admin_tokens"] = serde_json::json!(["hash"]);
    let state: PoolState = serde_json::from_value(json).unwrap();
    assert_eq!(state.admin_tokens["hash"], AdminTokenInfo::default());
    let again: PoolState = serde_json::from_value(serde_json::to_value(&state).unwrap()).unwrap();
    assert_eq!(again, state);
    let command: Command = serde_json::from_value(serde_json::json!({ "AdminTokenAdd": { "hash": "h" } })).unwrap();
    assert_eq!(command, Command::AdminTokenAdd { hash: "h".to_owned(), name: String::new(), rights: None });
}

#[test]
fn jobs_of_vms_are_stored_as_before_there_were_jobs_of_images() {
    let mut json = serde_json::to_value(&samples::<PoolState>("pool_state")[0]).unwrap();
    let vm = "00000000-0000-4000-8000-000000000001";
    let begun = |kind: serde_json::Value, object: &str| {
        let mut job =
            serde_json::json!({ "object": object, "by": null, "begun_unix_ms": 5, "is_begun": true, "end": null });
        job.as_object_mut().unwrap().extend(kind.as_object().unwrap().clone());
        job
    };
    json["jobs"] = serde_json::json!({
        "1": begun(serde_json::json!({ "kind": "start", "vm": vm }), "db01"),
        "2": begun(serde_json::json!({ "kind": "convert-image", "image": vm, "host": 2 }), "image db01.qcow2"),
    });
    let state: PoolState = serde_json::from_value(json.clone()).unwrap();
    assert!(state.jobs[&1].vm.is_some() && state.jobs[&2].vm.is_none());
    assert_eq!(serde_json::to_value(&state).unwrap()["jobs"], json["jobs"]);
}

fn disk(place: usize) -> DiskConfig {
    DiskConfig::new(place, DiskId(format!("00000000-0000-4000-8000-{place:012}").parse().unwrap()), 512)
}

#[test]
fn in_a_state_without_places_the_position_of_a_device_is_its_place() {
    let network = NetworkId("00000000-0000-4000-8000-000000000001".parse().unwrap());
    let config = VmConfig {
        vcpus: 1,
        memory_mib: 64,
        firmware: Firmware::Uefi,
        firmware_disk: Some(disk(FIRMWARE_DISK_PLACE)),
        machine: "pc-q35-7.2".to_owned(),
        cpu_model: "qemu64".to_owned(),
        boot: Boot::Disk,
        disks: vec![disk(0), disk(1), disk(2)],
        nics: vec![NicConfig::new(0, MacAddress([0x52, 0x54, 0, 0, 0, 1]), network, "ekbr-vm".to_owned())],
        start_order: 0,
        system: GuestSystem::Linux,
        devices: Devices::default(),
        agent_port: false,
    };
    let mut json = serde_json::to_value(&config).unwrap();
    for list in ["disks", "nics"] {
        for device in json[list].as_array_mut().unwrap() {
            device.as_object_mut().unwrap().remove("place").unwrap();
        }
    }
    assert_eq!(json["firmware_disk"].get("place"), None);
    assert_eq!(serde_json::from_value::<VmConfig>(json).unwrap(), config);
}

#[test]
fn a_job_for_a_disk_on_a_storage_is_read_again() {
    let id = StorageId("00000000-0000-4000-8000-000000000001".parse().unwrap());
    let place = ReplicaPlace::Storage(StorageFolder { id, path: "/srv/fast".to_owned() });
    let disk = DiskConfig { storages: [(MemberId(1), place)].into(), ..disk(1) };
    let kind = JobKind::ChangeDevice { change: DeviceWork::AddDisk { disk, when: When::Now } };
    let object = "db01".to_owned();
    let job =
        Job { kind, vm: None, object, by: None, begun_unix_ms: 5, is_begun: false, is_cancelled: false, end: None };
    assert_eq!(serde_json::from_slice::<Job>(&serde_json::to_vec(&job).unwrap()).unwrap(), job);
}

#[test]
fn a_receiver_is_stored_as_in_earlier_releases_while_no_message_is_being_sent() {
    let way = serde_json::json!({ "webhook": { "url": "https://example.org", "authority": null } });
    let json = serde_json::json!({ "way": way, "secret": null, "least": "warning", "told": 7 });
    let receiver: Receiver = serde_json::from_value(json.clone()).unwrap();
    assert_eq!((receiver.told, receiver.sending), (7, None));
    assert_eq!(serde_json::to_value(&receiver).unwrap(), json);
}

#[test]
fn a_record_of_before_level_3_is_read() {
    let text = r#"{"generation":4,"active":1,"standby":2,"power":{"On":{"since":4}},"clean":false,"good":{}}"#;
    let record: Authority = serde_json::from_str(text).unwrap();
    assert_eq!((record.memory, record.origin), (None, Origin::Boot));
}

/// A report that a later release could send.
fn report(guest: &str, replica: &str) -> AmReport {
    let text = format!(
        r#"{{"vm": "00000000-0000-4000-8000-000000000001", "host": 1, "generation": 7, "power": {{"On": {{"since": 5}}}},
            "guest": {guest}, "accelerator": null, "troubles": [],
            "disks": [{{"disk": "00000000-0000-4000-8000-000000000002", "local": {replica}, "partner": null, "copy": null,
                        "comparison": null, "read_bytes": 0, "write_bytes": 0, "trouble": null}}],
            "level3": {{"state": {{"resting": {{"until": 3}}}}, "confirmed": 0, "epoch_us": 0, "pause_median_us": 0,
                        "pause_p99_us": 0, "pages_per_s": 0, "bytes_per_s": 0, "latency_median_us": 0, "latency_p99_us": 0,
                        "lag_median_us": 0, "last_end": null}}}}"#
    );
    serde_json::from_str(&text).unwrap()
}

#[test]
fn a_report_with_states_of_a_later_release_is_read() {
    let moving = report(r#"{"moving": {"to": 2}}"#, r#""resizing""#);
    assert_eq!(moving.guest, GuestState::Absent);
    assert_eq!(moving.disks[0].local, ReplicaState::Unreachable);
    let GuestState::Ended { cause, clean: true, .. } =
        report(r#"{"ended": {"since": 5, "cause": {"host-leaves": 3}, "clean": true}}"#, r#""online""#).guest
    else {
        panic!("the end is known, whatever its cause");
    };
    assert!(
        matches!(cause, EndCause::Crashed(why) if why.contains("newer version")),
        "so that the guest is started again"
    );
}

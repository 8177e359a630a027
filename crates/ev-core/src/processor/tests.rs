//! Processor models for hosts that differ, and for what people type.

use proptest::prelude::*;

use super::*;
use crate::authority::AuthorityChange;
use crate::ids::MemberId;
use crate::pool::fixtures::{H1, H2, memory_held, protected, upgraded, vm_id};
use crate::pool::{Command, HardwareChange};

/// Some of QEMU's models, with the features that matter here.
const MODELS: [(&str, &str); 10] = [
    ("qemu64", ""),
    ("qemu64-v1", ""),
    ("Nehalem", "sse4.2 vme"),
    ("Nehalem-v1", "sse4.2"),
    ("Westmere-v1", "sse4.2 aes"),
    ("Haswell-v1", "sse4.2 aes avx2 hle"),
    ("Haswell-v2", "sse4.2 aes avx2"),
    ("Skylake-Server-v3", "sse4.2 aes avx2 avx512f"),
    ("Skylake-Server-v10", "sse4.2 aes avx2 avx512f"),
    ("EPYC-v2", "sse4.2 aes avx2 sse4a xsaves"),
];
const HASWELL: &str = "sse4.2 aes avx2 pcid spec-ctrl vmx";
const SKYLAKE: &str = "sse4.2 aes avx2 avx512f pcid spec-ctrl md-clear vmx";

fn offer(features: &str) -> Offer {
    let features: BTreeSet<String> = features.split_whitespace().map(str::to_owned).collect();
    let lacks =
        |needs: &str| needs.split_whitespace().filter(|need| !features.contains(*need)).map(str::to_owned).collect();
    Offer {
        models: MODELS.iter().map(|(name, needs)| ((*name).to_owned(), lacks(needs))).collect(),
        features,
        tsc_mhz: None,
    }
}

/// A pool whose only VM is on both hosts.
fn pool(vendor: &str, features: [&str; 2]) -> PoolState {
    let mut state = protected();
    for (id, features) in [H1, H2].into_iter().zip(features) {
        let cpu = &mut host(&mut state, id).cpu;
        (cpu.vendor, cpu.offer) = (vendor.to_owned(), Some(offer(features)));
    }
    state
}

fn host(state: &mut PoolState, id: MemberId) -> &mut Member {
    state.members.get_mut(&id).unwrap()
}

fn vm_with(state: &mut PoolState, model: &str) -> Vm {
    let vm = state.vms.values_mut().next().unwrap();
    model.clone_into(&mut vm.config.cpu_model);
    vm.clone()
}

#[test]
fn a_new_vm_gets_the_newest_model_and_the_controls_that_all_hosts_have() {
    let of = |vendor, features| best(&hosts_for(&pool(vendor, features), None)).unwrap();
    assert_eq!(of("GenuineIntel", [SKYLAKE, SKYLAKE]), "Skylake-Server-v10,+pcid,+spec-ctrl,+md-clear");
    assert_eq!(of("GenuineIntel", [SKYLAKE, HASWELL]), "Haswell-v2,+pcid,+spec-ctrl");
    assert_eq!(of("AuthenticAMD", ["sse4.2 aes avx2 sse4a ibpb svm"; 2]), "EPYC-v2,-xsaves,+ibpb");
    assert_eq!(
        of("AuthenticAMD", ["sse4.2 aes avx2"; 2]),
        "Westmere-v1,+aes,+avx2",
        "no whole model of the maker fits"
    );
    assert_eq!(of("GenuineIntel", [SKYLAKE, ""]), "qemu64-v1");
}

#[test]
fn an_older_version_is_chosen_if_one_host_lacks_the_newest() {
    let mut state = pool("GenuineIntel", [SKYLAKE; 2]);
    host(&mut state, H2).cpu.offer.as_mut().unwrap().models.remove("Skylake-Server-v10");
    assert_eq!(best(&hosts_for(&state, None)).unwrap(), "Skylake-Server-v3,+pcid,+spec-ctrl,+md-clear");
}

#[test]
fn no_model_is_chosen_while_a_host_has_not_reported() {
    let mut state = pool("GenuineIntel", [SKYLAKE; 2]);
    host(&mut state, H2).cpu.offer = None;
    assert!(matches!(best(&hosts_for(&state, None)), Err(ModelError::Unreported(_))));
}

#[test]
fn a_model_is_understood_as_people_type_it() {
    let state = pool("GenuineIntel", [SKYLAKE, HASWELL]);
    for (typed, stored) in [
        (" haswell-V2 ", "Haswell-v2"),
        ("Nehalem-v1, AES, avx2=on,sse4_2=off,", "Nehalem-v1,+aes,+avx2,-sse4.2"),
        ("Haswell-v1,-hle,-vmx", "Haswell-v1,-hle,-vmx"),
        ("Best,-pcid", "Haswell-v2,+spec-ctrl,-pcid"),
        ("qemu64,-aes,+aes", "qemu64,+aes"),
    ] {
        assert_eq!(chosen(typed, &hosts_for(&state, None)).as_deref(), Ok(stored));
    }
}

#[test]
fn a_refusal_names_the_host_the_feature_and_models_that_work() {
    let state = pool("GenuineIntel", [SKYLAKE, HASWELL]);
    let second = &state.members[&H2].name;
    for (typed, parts) in [
        ("Skylake-Server-v3", [second.as_str(), "lacks avx512f"]),
        ("Haswell-v1", ["lacks hle", "work: Haswell-v1,-hle or Haswell-v2"]),
        ("Haswel", ["no processor model Haswel", "Haswell-v2"]),
        ("Nehalem-v1,+md-clear", [second.as_str(), "lacks md-clear"]),
        ("Nehalem-v1,-avx3", ["avx3", "can't be removed"]),
        ("Nehalem-v1,+vmx", ["vmx", "Level 3"]),
        ("Host", ["Host", "named model"]),
        ("Nehalem-v1,level=4", ["level=4", "no processor model"]),
        (" ", ["is no processor model", "such as"]),
    ] {
        let refusal = chosen(typed, &hosts_for(&state, None)).unwrap_err().to_string();
        assert!(parts.iter().all(|part| refusal.contains(part)), "{typed}: {refusal}");
    }
}

#[test]
fn only_a_model_that_gives_more_is_called_better() {
    let mut state = pool("GenuineIntel", [SKYLAKE, HASWELL]);
    let best = "Haswell-v2,+pcid,+spec-ctrl";
    for (model, is_better) in
        [("Nehalem", true), ("Haswell-v2,+pcid", true), (best, false), ("Skylake-Server-v3", false)]
    {
        let vm = vm_with(&mut state, model);
        assert_eq!(better(&state, &vm).as_deref(), is_better.then_some(best), "{model}");
    }
    let vm = Vm { next_cpu_model: Some(best.to_owned()), ..vm_with(&mut state, "Nehalem") };
    assert_eq!(better(&state, &vm), None, "it gets the best one at its next start");
}

#[test]
fn a_lost_feature_is_named_with_the_vms_that_have_it() {
    let mut state = pool("GenuineIntel", [SKYLAKE, HASWELL]);
    vm_with(&mut state, "Nehalem");
    assert_eq!(lost_features(&state, &state.members[&H1]), (vec![], vec![]), "it has always run without vme");
    let vm = vm_with(&mut state, "Skylake-Server-v3,+md-clear");
    assert_eq!(lost_features(&state, &state.members[&H1]), (vec![], vec![]));
    let lost = ["avx512f", "md-clear"].map(str::to_owned).to_vec();
    assert_eq!(lost_features(&state, &state.members[&H2]), (lost, vec![vm.name]));
}

#[test]
fn a_running_guest_keeps_its_model_through_a_takeover_and_gets_the_new_one_at_its_next_start() {
    let change = || Command::VmHardware { id: vm_id(1), change: HardwareChange::CpuModel { model: "EPYC-v2".into() } };
    memory_held().must_refuse(change());
    let mut state = upgraded(memory_held());
    let old = state.vm(1).config.cpu_model.clone();
    state.must(change());
    state.must(state.change(1, AuthorityChange::Continue { host: H2 }));
    assert_eq!((&state.vm(1).config.cpu_model, state.vm(1).cpu_model_of_next_start()), (&old, "EPYC-v2"));
    state.must(state.change(1, AuthorityChange::Ended { clean: true }));
    state.start(1, H2, true);
    assert_eq!((state.vm(1).config.cpu_model.as_str(), &state.vm(1).next_cpu_model), ("EPYC-v2", &None));
}

#[test]
fn different_rates_of_the_time_stamp_counter_get_a_warning() {
    let mut state = pool("GenuineIntel", [SKYLAKE; 2]);
    for (rate, warns) in [(Some(2_401), false), (Some(3_000), true), (None, false)] {
        host(&mut state, H1).cpu.offer.as_mut().unwrap().tsc_mhz = Some(2_400);
        host(&mut state, H2).cpu.offer.as_mut().unwrap().tsc_mhz = rate;
        assert_eq!(other_tsc_rate(&state.members[&H1], &state.members[&H2]).is_some(), warns);
    }
}

proptest! {
    #[test]
    fn the_best_model_fits_both_hosts_and_is_never_nested(
        features in [0, 1].map(|_| prop::sample::subsequence(SKYLAKE.split(' ').collect::<Vec<_>>(), 0..=8)),
    ) {
        let features = features.map(|features| features.join(" "));
        let state = pool("GenuineIntel", [&features[0], &features[1]]);
        let hosts = hosts_for(&state, None);
        let model = best(&hosts).unwrap();
        prop_assert!(!model.contains("vmx"));
        prop_assert_eq!(chosen(&model, &hosts), Ok(model));
    }

    #[test]
    fn whatever_is_typed_only_names_and_signed_features_reach_qemu(typed in "(Nehalem-v1|best|\\PC{0,4})(,[-+]?(aes|\\PC{0,4})(=o(n|ff))?){0,3}") {
        let state = pool("GenuineIntel", [SKYLAKE; 2]);
        if let Ok(model) = chosen(&typed, &hosts_for(&state, None)) {
            prop_assert!(model.split(',').skip(1).all(|part| part.starts_with(['+', '-']) && is_word(&part[1..])));
        }
    }
}

//! Chooses and checks the processor model of a VM, by what its hosts can show to a guest (ADR 59).
//!
//! A model is written as for QEMU: a name, and features that are added or removed, such as `EPYC-Rome-v2,+pcid,-xsaves`.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::ops::Bound::{Included, Unbounded};

use ev_types::processor::{DISPENSABLE, Parts};
pub use ev_types::processor::{MISSING_MAX, Offer, is_exact};

use crate::pool::{Member, PoolState};
use crate::vm::Vm;

/// What a person writes to get [`best`].
pub const BEST: &str = "best";
/// Longest model that a person can give, in bytes.
const MODEL_BYTES_MAX: usize = 1_000;

/// QEMU's families of models, the best first. All of these have x86-64-v3 and AES.
const INTEL: [&str; 9] = [
    "GraniteRapids",
    "SapphireRapids",
    "SierraForest",
    "Icelake-Server",
    "Cascadelake-Server",
    "Skylake-Server",
    "Skylake-Client",
    "Broadwell",
    "Haswell",
];
const AMD: [&str; 5] = ["EPYC-Turin", "EPYC-Genoa", "EPYC-Milan", "EPYC-Rome", "EPYC"];
/// Families that processors of both makers can show. They get [`INSTRUCTIONS`] as far as the hosts have them.
const OLDER: [&str; 3] = ["Westmere", "Nehalem", "qemu64"];
/// Without `xsaveopt`, QEMU hides the CPUID leaf that describes `xsave`, and guests do not use AVX.
const INSTRUCTIONS: [&str; 12] =
    ["aes", "pclmulqdq", "xsave", "xsaveopt", "avx", "avx2", "bmi1", "bmi2", "f16c", "fma", "movbe", "abm"];
/// PCID and the controls against Spectre and its relatives. QEMU's models lack most of them, because they depend on microcode.
const INTEL_CONTROLS: [&str; 8] =
    ["pcid", "spec-ctrl", "stibp", "ssbd", "md-clear", "arch-capabilities", "ibrs-all", "rdctl-no"];
const AMD_CONTROLS: [&str; 6] = ["pcid", "ibpb", "ibrs", "amd-stibp", "amd-ssbd", "virt-ssbd"];
const COMMON_CONTROLS: [&str; 3] = ["pcid", "spec-ctrl", "ssbd"];
/// A guest of the guest writes memory that Level 3 does not see.
const NESTED: [&str; 2] = ["vmx", "svm"];

/// Why a VM can't have a model.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ModelError {
    #[error(
        "{0:?} is no processor model: give a name such as EPYC-Rome-v2, with features after it such as ,+aes or ,-avx"
    )]
    Malformed(String),
    #[error("QEMU on {host} has no processor model {name}{}", can_be_chosen(similar))]
    Unknown { host: String, name: String, similar: Vec<String> },
    #[error("the processor of {host} lacks {missing}, which {name} needs{}", can_be_chosen(similar))]
    Lacks { host: String, name: String, missing: String, similar: Vec<String> },
    #[error("{feature} can't be removed: neither {name} nor the processor of {host} has a feature of this name")]
    NoSuchFeature { host: String, name: String, feature: String },
    #[error(
        "the model {0} is different on each host, so the VM could not continue on another one: choose a named model"
    )]
    OfHost(String),
    #[error("a VM can't have {0}: Level 3 and moves would miss the memory that its own guests write")]
    Nested(String),
    #[error("{0} has not reported its processor models: upgrade Evenkeel there, or see ev check on that host")]
    Unreported(String),
}

fn can_be_chosen(models: &[String]) -> String {
    if models.is_empty() { String::new() } else { format!(". These similar models work: {}", models.join(" or ")) }
}

/// The family and the version of a model's name. A name without a version means the first one.
fn version_of(name: &str) -> (&str, Option<u32>) {
    let versioned = name.rsplit_once("-v").and_then(|(family, number)| Some((family, Some(number.parse().ok()?))));
    versioned.unwrap_or((name, None))
}

/// The hosts that must be able to run a VM: its two hosts, or all hosts as long as any of them can become its second one.
#[must_use]
pub fn hosts_for<'a>(state: &'a PoolState, vm: Option<&Vm>) -> Vec<&'a Member> {
    let own: Vec<&Member> = state.hosts().filter(|host| vm.is_some_and(|vm| vm.hosts.contains(&host.id))).collect();
    if own.len() >= 2 { own } else { state.hosts().collect() }
}

/// The model without the dispensable features that one of these hosts lacks. `None`: a host can't show it even so.
fn runnable(name: &str, offers: &[(&str, &Offer)]) -> Option<String> {
    let mut removed: BTreeSet<&str> = BTreeSet::new();
    for (_, offer) in offers {
        for feature in offer.models.get(name)? {
            removed.insert(DISPENSABLE.iter().find(|dispensable| *dispensable == feature)?);
        }
    }
    Some(removed.into_iter().fold(name.to_owned(), |model, feature| model + ",-" + feature))
}

/// The versioned models of the first host, in the order of their names, beginning at `first`.
fn versioned<'a>(offers: &[(&str, &'a Offer)], first: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let models = offers.first().map(|(_, offer)| offer.models.range::<str, _>((Included(first), Unbounded)));
    models.into_iter().flatten().map(|(name, _)| name.as_str()).filter(|name| version_of(name).1.is_some())
}

/// The newest version of a family that all of these hosts can show.
///
/// Each view of each VM asks for this, several times a second. So it leaves the other families alone.
fn newest(family: &str, offers: &[(&str, &Offer)]) -> Option<String> {
    let similar = versioned(offers, family).take_while(|name| name.starts_with(family));
    let mut names: Vec<&str> = similar.filter(|name| version_of(name).0 == family).collect();
    names.sort_by_key(|name| version_of(name).1);
    names.into_iter().rev().find_map(|name| runnable(name, offers))
}

/// The best versioned model that all of these hosts can show.
///
/// # Errors
/// A host has not reported what it can show.
pub fn best(hosts: &[&Member]) -> Result<String, ModelError> {
    let offers = offers(hosts)?;
    let are_all = |vendor| hosts.iter().all(|host| host.cpu.accelerator == "kvm" && host.cpu.vendor == vendor);
    let (families, controls): (&[&str], &[&str]) = if are_all("GenuineIntel") {
        (&INTEL, &INTEL_CONTROLS)
    } else if are_all("AuthenticAMD") {
        (&AMD, &AMD_CONTROLS)
    } else {
        (&[], &COMMON_CONTROLS)
    };
    let newest = |family: &&str| newest(family, &offers);
    let (name, instructions): (String, &[&str]) = match families.iter().find_map(newest) {
        Some(name) => (name, &[]),
        None => (OLDER.iter().find_map(newest).unwrap_or_else(|| "qemu64-v1".to_owned()), &INSTRUCTIONS),
    };
    let all_have = |feature: &&&str| offers.iter().all(|(_, offer)| offer.features.contains(**feature));
    let added = instructions.iter().chain(controls).filter(all_have).map(|feature| format!(",+{feature}"));
    Ok(std::iter::once(name).chain(added).collect())
}

fn offers<'a>(hosts: &[&'a Member]) -> Result<Vec<(&'a str, &'a Offer)>, ModelError> {
    let of = |host: &&'a Member| match &host.cpu.offer {
        Some(offer) => Ok((host.name.as_str(), offer)),
        None => Err(ModelError::Unreported(host.name.clone())),
    };
    hosts.iter().map(of).collect()
}

/// The model that a person has asked for, as QEMU spells it. Capitals and spaces do not matter.
///
/// # Errors
/// It is no model, or one of these hosts can't show it.
pub fn chosen(text: &str, hosts: &[&Member]) -> Result<String, ModelError> {
    let offers = offers(hosts)?;
    let malformed = || ModelError::Malformed(text.chars().take(100).collect());
    let mut parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
    let asked = parts.next().filter(|name| text.len() <= MODEL_BYTES_MAX && is_word(name)).ok_or_else(malformed)?;
    if ["host", "max", "base"].iter().any(|name| asked.eq_ignore_ascii_case(name)) {
        return Err(ModelError::OfHost(asked.to_owned()));
    }
    let known = offers.iter().flat_map(|(_, offer)| offer.models.keys()).find(|name| name.eq_ignore_ascii_case(asked));
    let mut model =
        if asked.eq_ignore_ascii_case(BEST) { best(hosts)? } else { known.map_or(asked, String::as_str).to_owned() };
    for part in parts {
        let (sign, feature) = signed(part).ok_or_else(malformed)?;
        if sign == '+' && NESTED.contains(&feature.as_str()) {
            return Err(ModelError::Nested(feature));
        }
        // The last word about a feature holds.
        let others = model.split(',').enumerate().filter(|(place, part)| *place == 0 || part[1..] != feature);
        model = format!("{},{sign}{feature}", others.map(|(_, part)| part).collect::<Vec<_>>().join(","));
    }
    offers.iter().try_for_each(|(host, offer)| check(&model, host, offer, &offers))?;
    Ok(model)
}

fn is_word(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter))
}

/// Reads `+aes`, `-aes`, `aes`, `aes=on` or `aes=off`, also with the spelling of `/proc/cpuinfo`.
fn signed(part: &str) -> Option<(char, String)> {
    let part = part.to_ascii_lowercase();
    let (sign, name) = match (part.strip_prefix('-'), part.strip_suffix("=off")) {
        (Some(name), _) | (None, Some(name)) => ('-', name),
        (None, None) => ('+', part.strip_prefix('+').or(part.strip_suffix("=on")).unwrap_or(&part)),
    };
    is_word(name).then(|| (sign, name.replace("sse4_", "sse4.").replace('_', "-")))
}

fn check(model: &str, host: &str, offer: &Offer, offers: &[(&str, &Offer)]) -> Result<(), ModelError> {
    let Parts { name, removed, .. } = Parts::of(model);
    let start = name.chars().take(4).collect::<String>().to_ascii_lowercase();
    let similar = versioned(offers, "").filter(|other| other.to_ascii_lowercase().starts_with(&start));
    let similar = similar.filter_map(|other| runnable(other, offers)).collect();
    let (host, name) = (host.to_owned(), name.to_owned());
    let Some(missing) = offer.lacks(model) else { return Err(ModelError::Unknown { host, name, similar }) };
    if !missing.is_empty() {
        return Err(ModelError::Lacks { host, name: model.to_owned(), missing: missing.join(", "), similar });
    }
    // QEMU would not start with a feature that it does not know.
    let is_known = |feature: &str| {
        let is_missed = offer.models.values().flatten().any(|missing| missing == feature);
        is_missed || offer.features.contains(feature) || NESTED.contains(&feature)
    };
    match removed.into_iter().find(|feature| !is_known(feature)) {
        Some(feature) => Err(ModelError::NoSuchFeature { host, name, feature: feature.to_owned() }),
        None => Ok(()),
    }
}

/// The best model for a VM, if it is better than the one that the VM gets at its next start.
#[must_use]
pub fn better(state: &PoolState, vm: &Vm) -> Option<String> {
    let best = best(&hosts_for(state, Some(vm))).ok()?;
    let (new, old) = (Parts::of(&best), Parts::of(vm.cpu_model_of_next_start()));
    let rank = |name| {
        let (family, version) = version_of(name);
        let families = OLDER.iter().rev().chain(AMD.iter().rev()).chain(INTEL.iter().rev());
        (families.into_iter().position(|known| *known == family), version.unwrap_or(1))
    };
    let has_more = rank(new.name) == rank(old.name) && !new.added.is_subset(&old.added);
    (rank(new.name) > rank(old.name) || has_more).then(|| best.clone())
}

/// The features that a host lacks for the models of its VMs, and the names of those VMs. Both are empty if nothing is missing.
#[must_use]
pub fn lost_features(state: &PoolState, host: &Member) -> (Vec<String>, Vec<String>) {
    let (mut features, mut vms) = (BTreeSet::new(), BTreeSet::new());
    for (vm, offer) in state.vms_on(host.id).filter_map(|vm| Some((vm, host.cpu.offer.as_ref()?))) {
        let missing = offer.lacks(&vm.config.cpu_model).unwrap_or_default();
        vms.extend((!missing.is_empty()).then(|| vm.name.clone()));
        features.extend(missing);
    }
    (features.into_iter().collect(), vms.into_iter().collect())
}

/// A warning for Level 3, if the time stamp counters of two hosts run at different rates.
#[must_use]
pub fn other_tsc_rate(home: &Member, partner: &Member) -> Option<String> {
    let rate = |host: &Member| host.cpu.offer.as_ref()?.tsc_mhz;
    let (ours, theirs) = (rate(home)?, rate(partner)?);
    // Each boot measures the rate a little differently.
    (ours.abs_diff(theirs) > 1).then(|| {
        format!(
            "the time stamp counter runs at {ours} MHz on {} and at {theirs} MHz on {}. Unless both processors can scale it, \
             programs that read it directly measure wrong times after a takeover or a move. Use hosts with equal processors \
             for such programs",
            home.name, partner.name
        )
    })
}

//! Describes the processor models that a host can show to its guests. `ev_core::processor` chooses among them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// Most missing features that a host reports for one model.
pub const MISSING_MAX: usize = 12;
/// Features that no guest needs, and that hosts often lack: TSX is switched off by microcode, and the hypervisor below a virtual
/// host hides others. A model that lacks only these is chosen without them.
pub const DISPENSABLE: [&str; 11] =
    ["hle", "rtm", "taa-no", "vme", "fxsr-opt", "misalignsse", "osvw", "perfctr-core", "topoext", "xsavec", "xsaves"];

/// What a host's QEMU can show to guests with the host's accelerator. Features have QEMU's names.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Offer {
    /// Each model that QEMU knows, with the first [`MISSING_MAX`] of its features that this host lacks.
    pub models: BTreeMap<String, Vec<String>>,
    pub features: BTreeSet<String>,
    /// The rate of the time stamp counter. `None`: guests are emulated.
    #[serde(default)]
    pub tsc_mhz: Option<u64>,
}

/// A model in its parts.
pub struct Parts<'a> {
    pub name: &'a str,
    pub added: BTreeSet<&'a str>,
    pub removed: BTreeSet<&'a str>,
}

impl<'a> Parts<'a> {
    #[must_use]
    pub fn of(model: &'a str) -> Self {
        let with = |sign: char| model.split(',').filter_map(|part| part.strip_prefix(sign)).collect();
        Self { name: model.split(',').next().unwrap_or_default(), added: with('+'), removed: with('-') }
    }
}

/// Whether a host must have every feature of this model. The two that pools gave their VMs before feature level 9 were not chosen
/// by what QEMU reports, and work without some.
#[must_use]
pub fn is_exact(model: &str) -> bool {
    !["Nehalem", "qemu64"].contains(&model)
}

impl Offer {
    /// The features of a model that this host lacks. `None`: its QEMU does not know the model.
    #[must_use]
    pub fn lacks(&self, model: &str) -> Option<Vec<String>> {
        let Parts { name, added, removed } = Parts::of(model);
        let of_name = self.models.get(name)?.iter().map(String::as_str);
        let of_name = of_name.filter(|feature| is_exact(model) || !DISPENSABLE.contains(feature));
        let of_added = added.into_iter().filter(|feature| !self.features.contains(*feature));
        let missing: BTreeSet<&str> = of_name.chain(of_added).filter(|feature| !removed.contains(feature)).collect();
        Some(missing.into_iter().map(str::to_owned).collect())
    }
}

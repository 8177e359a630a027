//! The parts of an OVF file around the hardware: its one VM, its files and disks, and the values that users can choose.

use super::{FILES_MAX, OVF_BYTES_MAX, OvfError};
use crate::description::DeclaredFile;
use crate::text::{is_true, shown};
use crate::xml::{self, Element};

/// An OVF file of any version.
pub(super) struct Package {
    pub envelope: Element,
    /// The size that a person has chosen.
    chosen: Option<String>,
}

/// A `Disk` of the `DiskSection`.
pub(super) struct DeclaredDisk<'a> {
    pub id: &'a str,
    pub element: &'a Element,
}

impl Package {
    pub(super) fn parse(text: &str) -> Result<Self, OvfError> {
        if u64::try_from(text.len()).is_ok_and(|bytes| bytes > OVF_BYTES_MAX) {
            return Err(OvfError::TooLong);
        }
        let mut envelope = xml::parse(text).map_err(OvfError::NotUnderstood)?;
        name_by_type(&mut envelope);
        let package = Self { envelope, chosen: None };
        if package.file_elements().count() > FILES_MAX {
            return Err(OvfError::TooManyFiles);
        }
        Ok(package)
    }

    /// The only VM. XenCenter and vCloud put even one VM into a collection.
    pub(super) fn system(&self) -> Result<&Element, OvfError> {
        match within(&self.envelope, "virtualsystem")[..] {
            [] => Err(OvfError::NoMachine),
            [only] => Ok(only),
            _ => Err(OvfError::SeveralMachines),
        }
    }

    fn file_elements(&self) -> impl Iterator<Item = &Element> {
        self.envelope.all("references").flat_map(|references| references.all("file"))
    }

    pub(super) fn files(&self) -> Vec<DeclaredFile> {
        let declared = |file: &Element| {
            let number = |name| file.attribute(name).and_then(|text| text.parse().ok()).filter(|bytes| *bytes > 0);
            let name = file.attribute("href").unwrap_or_default().to_owned();
            DeclaredFile { name, size_bytes: number("size"), chunk_bytes: number("chunksize") }
        };
        self.file_elements().map(declared).collect()
    }

    /// The name of the file with this identity. oVirt refers to a file by its name instead.
    pub(super) fn file(&self, id: &str) -> Option<&str> {
        let with = |name| self.file_elements().find(|file| file.attribute(name) == Some(id));
        with("id").or_else(|| with("href"))?.attribute("href")
    }

    pub(super) fn disks(&self) -> Vec<DeclaredDisk<'_>> {
        let disks = within(&self.envelope, "disksection").into_iter().flat_map(|section| section.all("disk"));
        disks.map(|element| DeclaredDisk { id: element.attribute("diskid").unwrap_or_default(), element }).collect()
    }

    /// The sizes in which an appliance is offered.
    pub(super) fn configurations(&self) -> impl Iterator<Item = &Element> {
        self.envelope.all("deploymentoptionsection").flat_map(|section| section.all("configuration"))
    }

    pub(super) fn configuration_ids(&self) -> impl Iterator<Item = &str> {
        self.configurations().filter_map(|one| one.attribute("id"))
    }

    /// Chooses a size by its identity or its label.
    pub(super) fn choose(&mut self, wanted: &str) -> Result<(), OvfError> {
        let is_it = |name: &str| name.eq_ignore_ascii_case(wanted.trim());
        let by_label = || self.configurations().find(|one| one.value("label").is_some_and(is_it))?.attribute("id");
        let Some(id) = self.configuration_ids().find(|id| is_it(id)).or_else(by_label) else {
            let known: Vec<String> = self.configuration_ids().map(shown).collect();
            return Err(if known.is_empty() {
                OvfError::OneSize
            } else {
                OvfError::NoSuchSize { wanted: shown(wanted), known }
            });
        };
        self.chosen = Some(id.to_owned());
        Ok(())
    }

    /// The chosen size, the default one, or else the first one (DSP0243, "DeploymentOptionSection").
    pub(super) fn configuration(&self) -> Option<&str> {
        if self.chosen.is_some() {
            return self.chosen.as_deref();
        }
        let default = self.configurations().find(|one| one.attribute("default").is_some_and(is_true));
        default.or_else(|| self.configurations().next())?.attribute("id")
    }

    /// Whether an element belongs to the size that is imported.
    pub(super) fn is_chosen(&self, element: &Element) -> bool {
        match (element.attribute("configuration"), self.configuration()) {
            (Some(ids), Some(chosen)) => ids == chosen || ids.split_whitespace().any(|id| id == chosen),
            (None, _) | (_, None) => true,
        }
    }

    /// The values that the guest is to be told at its first start, each with its whole key.
    pub(super) fn properties(&self) -> Vec<(String, &Element)> {
        let mut properties = Vec::new();
        for section in within(&self.envelope, "productsection") {
            for property in section.all("property") {
                let parts = [section.attribute("class"), property.attribute("key"), section.attribute("instance")];
                properties.push((parts.into_iter().flatten().collect::<Vec<_>>().join("."), property));
            }
        }
        properties
    }

    /// A whole number, or the default of the property that `${key}` names.
    pub(super) fn number(&self, text: &str) -> Option<u64> {
        let Some(key) = text.strip_prefix("${").and_then(|rest| rest.strip_suffix('}')) else {
            return text.parse().ok();
        };
        let properties = self.properties();
        let whole = properties.iter().find(|(whole, _)| whole == key);
        let (_, property) = whole.or_else(|| properties.iter().find(|(_, one)| one.attribute("key") == Some(key)))?;
        let of_size = property.all("value").find(|value| self.is_chosen(value));
        of_size.unwrap_or(property).attribute("value")?.parse().ok()
    }
}

/// The elements of this name in an envelope, in its collections, and in their VMs.
pub(super) fn within<'a>(element: &'a Element, name: &'static str) -> Vec<&'a Element> {
    let inner = element.all("virtualsystemcollection").chain(element.all("virtualsystem"));
    element.all(name).chain(inner.flat_map(|child| within(child, name))).collect()
}

/// OVF 0.9 and oVirt write `<Section xsi:type="ovf:DiskSection_Type">` for `<DiskSection>`.
fn name_by_type(element: &mut Element) {
    let is_general = ["section", "content"].contains(&element.name.as_str());
    if let Some(kind) = element.attribute("type").filter(|_| is_general) {
        let kind = kind.rsplit(':').next().unwrap_or(kind).to_ascii_lowercase();
        element.name = kind.trim_end_matches("_type").to_owned();
    }
    element.children.iter_mut().for_each(name_by_type);
}

/// The number of bytes in a unit such as `byte * 2^20`. Older files use names such as `MegaBytes` or `MB`.
pub(super) fn unit_bytes(unit: &str) -> Option<u64> {
    let unit: String = unit.to_ascii_lowercase().chars().filter(|character| !character.is_whitespace()).collect();
    let factor = |text: &str| match text.trim_end_matches('s') {
        "byte" | "b" => Some(1),
        "kilobyte" | "kb" | "kib" => Some(1 << 10),
        "megabyte" | "mb" | "mib" => Some(1 << 20),
        "gigabyte" | "gb" | "gib" => Some(1 << 30),
        "terabyte" | "tb" | "tib" => Some(1 << 40),
        number => {
            let (base, exponent) = number.split_once('^').unwrap_or((number, "1"));
            base.parse::<u64>().ok()?.checked_pow(exponent.parse().ok()?)
        }
    };
    unit.split('*').try_fold(1_u64, |bytes, text| bytes.checked_mul(factor(text)?))
}

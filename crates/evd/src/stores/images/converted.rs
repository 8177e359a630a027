//! Converts an upload. Each disk in it becomes an image, and the first one has the identity of the upload.

use std::path::PathBuf;

use ev_api::ApiError;
use ev_api::library::{DescribedVm, ImageState};
use ev_api::vm::DiskSpec;
use ev_core::vm::{Firmware, GuestSystem, variables_part};
use ev_image::{Description, Imported, ImportedImage};
use uuid::Uuid;

use super::{Images, disk_fault, failed};

impl Images {
    /// The folder for all that is written during a conversion.
    pub(super) fn workshop(&self, id: Uuid) -> PathBuf {
        self.folder.join(format!("{id}.work"))
    }

    pub(super) async fn convert_now(
        &self,
        upload: Uuid,
        configuration: Option<String>,
    ) -> Result<ImageState, ApiError> {
        let workshop = self.workshop(upload);
        std::fs::create_dir(&workshop).map_err(|error| disk_fault(&self.folder, &error))?;
        let progress = |done_bytes, total_bytes| self.set(upload, ImageState::Converting { done_bytes, total_bytes });
        let imported =
            Box::pin(self.tool.import_size(&self.uploaded(upload), configuration, &workshop, &progress)).await;
        let Imported { format, mut images, mut description } =
            imported.map_err(|error| failed(error, "the image cannot be imported"))?;
        if let Some(description) = &mut description {
            drop_foreign_variables(description, &mut images);
        }
        let ids: Vec<Uuid> =
            std::iter::once(upload).chain(std::iter::repeat_with(Uuid::new_v4)).take(images.len()).collect();
        for (id, image) in ids.iter().zip(&images) {
            if let Err(error) = std::fs::rename(&image.path, self.raw(*id)) {
                ids.iter().skip(1).for_each(|id| self.discard(*id));
                return Err(disk_fault(&self.folder, &error));
            }
        }
        for (id, ImportedImage { format, size_bytes, .. }) in ids.iter().zip(&images).skip(1) {
            self.add(*id, ImageState::Ready { format: (*format).to_owned(), size_bytes: *size_bytes, vm: None });
        }
        let size_bytes = images.first().map_or(0, |image| image.size_bytes);
        let vm = description.map(|description| Box::new(described(description, ids)));
        Ok(ImageState::Ready { format: format.to_owned(), size_bytes, vm })
    }
}

/// UEFI's variables fit only firmware of the same size.
fn drop_foreign_variables(description: &mut Description, images: &mut Vec<ImportedImage>) {
    let Some(own) = description.machine.own.as_mut().filter(|own| own.variables.is_some()) else { return };
    if images.last().map(|image| variables_part(image.size_bytes)) != ev_vm::firmware::variables_bytes() {
        own.variables = None;
        images.pop();
        if own.extras.tpm {
            description.notes.push("the VM gets an empty TPM: have BitLocker's recovery key at hand".to_owned());
        }
        description.notes.push(
            "the VM gets new UEFI variables, because this pool has other firmware: if it does not boot, choose its \
             boot loader once in the firmware's menu"
                .to_owned(),
        );
    }
}

/// `images` has one for each file of the VM.
fn described(description: Description, images: Vec<Uuid>) -> DescribedVm {
    let (machine, mut images) = (description.machine, images.into_iter());
    let disks =
        machine.disks.iter().map(|disk| DiskSpec::new(disk.size_bytes, disk.file.as_ref().and_then(|_| images.next())));
    let own = machine.own.as_ref();
    DescribedVm {
        vcpus: machine.vcpus,
        memory_mib: machine.memory_mib,
        uefi: machine.firmware == Firmware::Uefi,
        windows: machine.system == GuestSystem::Windows,
        disks: disks.collect(),
        firmware_image: images.next(),
        networks: machine.networks,
        macs: description.macs,
        nic_model: description.nic_model.map(Into::into),
        extras: description.extras.into(),
        start_order: own.map(|own| own.start_order),
        level: own.map(|own| own.level),
        notes: description.notes,
    }
}

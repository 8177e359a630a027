//! An uploaded OVA file. Each of its disks becomes an image, and the first one has the identity of the upload.

use ev_api::ApiError;
use ev_api::library::{DescribedVm, ImageState};
use ev_api::vm::DiskSpec;
use ev_core::vm::{Firmware, GuestSystem};
use ev_image::{Format, ImageError, ImageInfo, Ova, Source};
use uuid::Uuid;

use super::{Images, refused};
use crate::errors::internal;

/// A file of the archive that is to become an image.
struct Planned {
    id: Uuid,
    source: Source,
    info: ImageInfo,
}

impl Images {
    pub(super) async fn convert_archive(&self, upload: Uuid) -> Result<ImageState, ApiError> {
        let path = self.uploaded(upload);
        let open = move || {
            let ova = Ova::open(&path)?;
            ova.verify()?;
            Ok::<_, ImageError>(ova)
        };
        let opened =
            tokio::task::spawn_blocking(open).await.map_err(|error| internal("reading an OVA file", &error))?;
        let ova = opened.map_err(refused)?;
        let (vm, planned) = self.plan(upload, &ova).await?;
        if let Err(error) = self.convert_all(upload, &planned).await {
            planned.iter().filter(|image| image.id != upload).for_each(|image| self.discard(image.id));
            return Err(error);
        }
        let format = |info: &ImageInfo| info.format.name().to_owned();
        for Planned { id, info, .. } in planned.iter().filter(|image| image.id != upload) {
            self.add(*id, ImageState::Ready { format: format(info), size_bytes: info.virtual_bytes, vm: None });
        }
        let size_bytes = planned.iter().find(|image| image.id == upload).map_or(0, |image| image.info.virtual_bytes);
        Ok(ImageState::Ready { format: "OVA".to_owned(), size_bytes, vm: Some(Box::new(vm)) })
    }

    /// Looks at all disks before the first one is copied.
    async fn plan(&self, upload: Uuid, ova: &Ova) -> Result<(DescribedVm, Vec<Planned>), ApiError> {
        let (machine, mut planned, mut disks) = (&ova.machine, Vec::new(), Vec::new());
        for disk in &machine.disks {
            let Some(file) = &disk.file else {
                disks.push(DiskSpec::new(disk.size_bytes, None));
                continue;
            };
            let source = ova.source(file).map_err(refused)?;
            let info = self.tool.inspect(&source, None).await.map_err(refused)?;
            let id = if planned.is_empty() { upload } else { Uuid::new_v4() };
            disks.push(DiskSpec::new(info.virtual_bytes, Some(id)));
            planned.push(Planned { id, source, info });
        }
        let (mut firmware_image, mut notes) = (None, Vec::new());
        if let Some(file) = machine.own.as_ref().and_then(|own| own.variables.as_ref()) {
            let source = ova.source(file).map_err(refused)?;
            let info = self.tool.inspect(&source, Some(Format::Raw)).await.map_err(refused)?;
            if Some(info.virtual_bytes) == ev_vm::firmware::variables_bytes() {
                let id = Uuid::new_v4();
                firmware_image = Some(id);
                planned.push(Planned { id, source, info });
            } else {
                notes.push(
                    "the VM gets new UEFI variables, because this pool has other firmware: if it does not boot, choose \
                     its boot loader once in the firmware's menu"
                        .to_owned(),
                );
            }
        }
        let own = machine.own.as_ref();
        let vm = DescribedVm {
            vcpus: machine.vcpus,
            memory_mib: machine.memory_mib,
            uefi: machine.firmware == Firmware::Uefi,
            windows: machine.system == GuestSystem::Windows,
            disks,
            firmware_image,
            networks: machine.networks.clone(),
            nic_model: own.map(|own| own.nic_model.into()),
            start_order: own.map(|own| own.start_order),
            level: own.map(|own| own.level),
            notes,
        };
        Ok((vm, planned))
    }

    async fn convert_all(&self, upload: Uuid, planned: &[Planned]) -> Result<(), ApiError> {
        let total_bytes: u64 = planned.iter().map(|image| image.info.virtual_bytes).sum();
        let mut before_bytes = 0;
        for Planned { id, source, info } in planned {
            let tell = |bytes| {
                self.set(upload, ImageState::Converting { done_bytes: before_bytes + bytes, total_bytes });
            };
            self.convert_disk(*id, source, info, tell).await?;
            before_bytes += info.virtual_bytes;
        }
        Ok(())
    }
}

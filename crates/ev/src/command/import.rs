//! `vm-import`: makes a VM from disk images, or from one that was exported.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ev_api::client::Client;
use ev_api::library::{DescribedVm, ImageHome, ImageState, ImageUpload, ImageView, OnHost};
use ev_api::routes::{CreateVm, ListNetworks, ProtectVm, ShowImage, ShowImageHome, ShowImageUpload, UploadImage};
use ev_api::vm::{DiskSpec, Protect, VmCreate};
use ev_core::vm::{Firmware, GuestSystem};
use ev_image::{Found, Preview};
use tempfile::NamedTempFile;
use uuid::Uuid;

use super::import_plan::{Plan, choose_networks, keep_macs};
use super::job::{outcome, over};
use super::upload::{Content, upload};
use super::{cloud_init, vm};
use crate::args::{Format, VmImportArgs, Wait};
use crate::exit::Failure;
use crate::plain::plain;
use crate::{output, progress};

/// Between two looks at a conversion.
const LOOK: Duration = Duration::from_millis(300);

/// A file or folder that is to be imported.
struct Import {
    path: PathBuf,
    content: Content,
    found: Found,
    configuration: Option<String>,
    /// Notes about settings that the import does not read.
    notes: Vec<String>,
}

impl Import {
    /// Reads what the file describes, so that a wrong one is refused before it is sent.
    fn look(path: &Path, configuration: Option<String>) -> Result<Self, Failure> {
        let preview =
            Preview::of_size(path, configuration.as_deref()).map_err(|error| Failure::local(error.to_string()))?;
        let notes = preview.unread_settings(path);
        let Preview { packed, found } = preview;
        let content = packed.map_or_else(|| Content::File(path.to_owned()), Content::Packed);
        Ok(Self { path: path.to_owned(), content, found, configuration, notes })
    }

    /// What the host will probably make of the file.
    fn expected(&self) -> (DiskSpec, Option<DescribedVm>) {
        let description = match &self.found {
            Found::Machine(description) => description,
            Found::Disk { size_bytes } => return (DiskSpec::new(*size_bytes, None), None),
            Found::Unknown => return (DiskSpec::new(0, None), None),
        };
        let machine = &description.machine;
        let vm = DescribedVm {
            vcpus: machine.vcpus,
            memory_mib: machine.memory_mib,
            uefi: machine.firmware == Firmware::Uefi,
            windows: machine.system == GuestSystem::Windows,
            disks: machine.disks.iter().map(|disk| DiskSpec::new(disk.size_bytes, None)).collect(),
            networks: machine.networks.clone(),
            macs: description.macs.clone(),
            nic_model: description.nic_model.map(Into::into),
            extras: description.extras.into(),
            notes: description.notes.clone(),
            ..DescribedVm::default()
        };
        (DiskSpec::new(0, None), Some(vm))
    }
}

pub async fn import(client: &Client, format: Format, mut arguments: VmImportArgs) -> Result<(), Failure> {
    let imports = arguments
        .images
        .iter()
        .map(|path| Import::look(path, arguments.configuration.clone()))
        .collect::<Result<Vec<_>, _>>()?;
    // Several disks can belong to the same settings.
    let notes: BTreeSet<String> = imports.iter().flat_map(|import| &import.notes).cloned().collect();
    let driver_cd = arguments.hardware.driver_cd.take();
    let Request { mut plan, .. } =
        request(client, format, &arguments, imports.iter().map(Import::expected).collect()).await?;
    if arguments.dry_run {
        plan.notes.extend(notes);
        for import in imports.iter().filter(|import| import.found == Found::Unknown) {
            plan.notes.push(format!("what {} has is known only after a host has unpacked it", import.path.display()));
        }
        let text = |plan: &Plan| format!("Nothing was made. VM {} would get:\n{}", arguments.name, plan.text());
        return output::show(format, &plan, text).map(|()| print_notes(&plan));
    }
    let on = OnHost { host: arguments.hardware.host.take().unwrap_or_default() };
    let home = client.ask(ShowImageHome { on }).await?;
    (arguments.hardware.host, arguments.hardware.driver_cd) = (Some(home.host.clone()), driver_cd);
    let mut converted = Vec::new();
    for import in &imports {
        let (disk, vm) = upload_image(client, format, import, &home).await?;
        converted.push((disk, vm.map(|vm| *vm)));
    }
    let Request { mut new, mut plan, level, seed } = request(client, format, &arguments, converted).await?;
    plan.notes.extend(notes);
    if let (Some(seed), Some(last)) = (seed, new.disks.last_mut()) {
        *last = upload_image(client, format, &Import::look(seed.path(), None)?, &home).await?.0;
    }
    let made = client.ask(CreateVm { new }).await?;
    output::show(format, &made, |made| format!("{}\n{}", vm::made_text(made), plan.text()))?;
    print_notes(&plan);
    if let Some(level) = level.filter(|level| *level > 0) {
        protect(client, &made.vm.name, level).await;
    }
    Ok(())
}

fn print_notes(plan: &Plan) {
    for note in &plan.notes {
        eprintln!("{}", plain(note));
    }
}

struct Request {
    new: VmCreate,
    plan: Plan,
    /// The level that an exported VM had.
    level: Option<u8>,
    /// The content of the last disk, which is for cloud-init.
    seed: Option<NamedTempFile>,
}

/// The request for the VM of these files. The command line counts for more than the files.
async fn request(
    client: &Client,
    format: Format,
    arguments: &VmImportArgs,
    files: Vec<(DiskSpec, Option<DescribedVm>)>,
) -> Result<Request, Failure> {
    let mut hardware = arguments.hardware.clone();
    let (disks, described): (Vec<_>, Vec<_>) = files.into_iter().unzip();
    let described = match described.into_iter().flatten().next() {
        Some(_) if disks.len() > 1 => {
            return Err(Failure::usage("an exported VM has its disks with it: give its file alone"));
        }
        Some(described) => {
            hardware.memory = hardware.memory.or(Some(described.memory_mib));
            hardware.vcpus = hardware.vcpus.or(Some(described.vcpus));
            described
        }
        None => DescribedVm { disks, ..DescribedVm::default() },
    };
    let DescribedVm {
        uefi,
        windows,
        disks,
        firmware_image,
        networks,
        macs,
        nic_model,
        extras,
        start_order,
        level,
        mut notes,
        ..
    } = described;
    if hardware.extras.secure_boot && !extras.secure_boot && firmware_image.is_some() {
        return Err(Failure::usage("the VM has UEFI variables without keys, so it can't get Secure Boot"));
    }
    if (hardware.extras.secure_boot || hardware.extras.tpm) && !(uefi || hardware.uefi) {
        return Err(Failure::usage(
            "--tpm and --secure-boot need UEFI, and the files do not say that the VM boots with it. If it does, add \
             --uefi",
        ));
    }
    hardware.start_order = hardware.start_order.or(start_order);
    hardware.uefi |= uefi;
    hardware.windows |= windows;
    if hardware.nics.is_empty() && !networks.is_empty() {
        let known: Vec<String> = client.ask(ListNetworks {}).await?.into_iter().map(|network| network.name).collect();
        hardware.nics = choose_networks(&networks, &known)?;
    }
    if arguments.keep_mac {
        keep_macs(&mut hardware.nics, &macs)?;
    }
    let seed = cloud_init::disk(&arguments.name, &arguments.cloud, &mut hardware.nics)?;
    let more = arguments.disks.iter().copied().chain(seed.as_ref().map(|_| ev_image::cloud_init::DISK_BYTES));
    let disks: Vec<_> = disks.into_iter().chain(more.map(|size| DiskSpec::new(size, None))).collect();
    notes.extend(seed.as_ref().map(|_| format!("disk {} has the settings for cloud-init", disks.len() - 1)));
    let extras = hardware.extras.over(extras);
    let new = vm::new(client, format, arguments.name.clone(), hardware, disks).await?;
    let new = VmCreate { nic_model: new.nic_model.or(nic_model), extras, firmware_image, ..new };
    Ok(Request { plan: Plan::of(&new, notes), new, level, seed })
}

/// The VM is made, so a refusal is no failure of the command.
async fn protect(client: &Client, name: &str, level: u8) {
    let how = Protect { level, host: None, overwrite: Vec::new() };
    match client.ask(ProtectVm { vm: name.to_owned(), how }).await {
        Ok(done) => super::host::print_notes(&done),
        Err(error) => eprintln!(
            "{name} is not protected yet. It was protected at level {level}, which is not possible now: {error}. \
             Later: ev vm-protect {name} --level {level}"
        ),
    }
}

/// Uploads a file to the host that will run the VM, and waits until it is converted there.
async fn upload_image(
    client: &Client,
    format: Format,
    import: &Import,
    home: &ImageHome,
) -> Result<(DiskSpec, Option<Box<DescribedVm>>), Failure> {
    let id = Uuid::new_v4();
    let (place, on) = (id.to_string(), OnHost { host: home.host.clone() });
    let name = import.path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let rest = |offset| {
        let name = if home.takes_names { name.clone() } else { String::new() };
        UploadImage {
            id: place.clone(),
            to: ImageUpload { host: home.host.clone(), name, offset, configuration: import.configuration.clone() },
        }
    };
    let question = || ShowImageUpload { id: place.clone(), on: on.clone() };
    let mut view = match upload(client, format, (&name, &import.content), rest, question).await? {
        Some(view) => view,
        None => client.ask(ShowImage { id: place.clone(), on: on.clone() }).await?,
    };
    if let Some(job) = view.job {
        view = converted(client, format, job, ShowImage { id: place.clone(), on: on.clone() }).await?;
    }
    let bar = progress::bytes(format, 0, "converting");
    loop {
        match view.state {
            ImageState::Ready { size_bytes, vm, .. } => {
                bar.finish_and_clear();
                return Ok((DiskSpec::new(size_bytes, Some(id)), vm));
            }
            ImageState::Failed { error } => {
                bar.finish_and_clear();
                return Err(error.into());
            }
            ImageState::Uploading => {}
            ImageState::Converting { done_bytes, total_bytes } => {
                bar.set_length(total_bytes);
                bar.set_position(done_bytes);
            }
        }
        tokio::time::sleep(LOOK).await;
        view = client.ask(ShowImage { id: place.clone(), on: on.clone() }).await?;
    }
}

/// Waits for the end of the job that converts an image, whichever host is pool master meanwhile.
async fn converted(client: &Client, format: Format, job: u64, image: ShowImage) -> Result<ImageView, Failure> {
    let job = over(client, job, Wait { wait: true, timeout: u64::MAX }, format).await?;
    // The host says more of a failure than the job, but not after a restart.
    client.ask(image).await.map_err(|error| outcome(&job).err().unwrap_or_else(|| error.into()))
}

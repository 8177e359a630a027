//! What the AM tells the pool master and `evd`.

use ev_core::features::FeatureLevel;
use ev_core::report::AmReport;
use ev_core::troubles::{EMULATED, PARTNER_SILENT};
use ev_vm::lacks::Lack;

use super::Am;

impl Am {
    pub(super) fn report(&self) -> AmReport {
        let vm = self.keeper.vm();
        let watch = self.part.guest().and_then(|guest| guest.inside.as_ref());
        AmReport {
            vm: self.config.vm_id,
            host: self.config.host,
            generation: vm.authority.generation,
            power: vm.authority.power,
            guest: self.keeper.guest_state(),
            disks: self.disks.reports(),
            accelerator: self.part.guest().and_then(|guest| guest.accelerator.clone()),
            qemu: self.part.guest().and_then(|guest| guest.version.get().cloned()),
            level3: self.level3_report(),
            troubles: self.troubles(),
            snapshots: self.snapshots.reports(),
            features: FeatureLevel::SUPPORTED,
            addresses: vm.config.nics.iter().flat_map(|nic| self.network.learned().of(nic.place)).collect(),
            inside: watch.and_then(|watch| watch.last(vm.config.nics.iter().map(|nic| nic.mac).collect())),
        }
    }

    fn troubles(&self) -> Vec<String> {
        let mut troubles: Vec<String> = self.troubles.list(&self.keeper.vm().config).collect();
        troubles.extend(self.halt_in_words());
        troubles.extend(self.disks.unlinked_in_words());
        troubles.extend(Lack::LibraryFile.text(&self.config.run_dir));
        if let Some(guest) = self.part.guest() {
            troubles.extend(guest.nics.troubles());
            troubles.extend(guest.cds.trouble());
            troubles.extend(Lack::Certificates.text(&self.config.run_dir));
            troubles.extend(guest.level3.iter().flat_map(|level3| level3.troubles()));
            if self.vm().config.devices.extras.tpm && ev_vm::tpm::has_failed(&self.guest_paths()) {
                troubles.push(
                    "the guest's TPM has ended, so the VM can't be moved or protected at Level 3: restart the VM. \
                     The TPM's secrets are kept"
                        .into(),
                );
            }
            if guest.accelerator.as_deref() == Some("tcg") {
                troubles.push(EMULATED.into());
            }
        }
        if self.too_old {
            troubles.push(format!(
                "this VM has settings of a newer version of Evenkeel than its Availability Manager: on host {}, end the process {} (the \
                 guest keeps running, and evd starts the installed version)",
                self.config.host,
                std::process::id()
            ));
        }
        if self.partner.is_silent() {
            troubles.push(PARTNER_SILENT.into());
        }
        troubles
    }
}

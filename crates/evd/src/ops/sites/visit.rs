//! The pool master's regular visit to a source: it learns of the VMs there, creates their copies, and reports back.

use std::collections::BTreeMap;

use ev_api::ApiError;
use ev_core::ids::{HostId, VmId};
use ev_core::pool::{Member as PoolMember, PoolState};
use ev_core::sites::{self, Catalog, CustodyChange, Entry, Pulling, Seen, SeenVm, SitesChange, Stance};
use ev_core::size::DiskSize;
use ev_core::vm::VmConfig;
use jiff::tz::TimeZone;

use super::link::Remote;
use super::{change, change_vm, failed, in_words, measure_on, refused, tame};
use crate::between_sites::{MeasureCatalog, Measured, ReportCopies};
use crate::host::clock::unix_ms_now;
use crate::ops::Call;

pub async fn pay(call: &Call, site: &str) -> Result<(), ApiError> {
    let state = call.state();
    let source = state.source_site(site).map_err(refused)?;
    let is_its = |vm: &&VmId| state.source_of(**vm).is_some_and(|(its, _)| its == site);
    for vm in source.seen.vms.keys().filter(is_its) {
        let ids = sites::expired(&state, *vm, source.pulling.keep, &TimeZone::system());
        if !ids.is_empty() {
            change_vm(call, *vm, CustodyChange::Expire { ids }).await?;
        }
    }
    let mut now = source.clone();
    let visit = async {
        let (remote, catalog) = Remote::find(call, site, &source.pulling).await?;
        now.seen.vms = follow(call, site, &remote, &source.pulling, &catalog).await;
        remote.ask(ReportCopies { report: sites::report(&call.state(), &now, unix_ms_now()) }).await
    };
    let trouble = visit.await.err().as_ref().map(in_words);
    let seen = Seen { trouble, ..now.seen };
    // A start meanwhile has made the answer worthless.
    let is_current = seen.vms.keys().all(|vm| state.owns(*vm) || !call.state().owns(*vm));
    if seen == source.seen || !is_current {
        Ok(())
    } else {
        change(call, SitesChange::Saw { site: site.to_owned(), seen }).await
    }
}

/// The chosen VMs. The source's own copies count only if this pool has these VMs too.
pub(super) fn chosen<'a>(state: &PoolState, pulling: &Pulling, catalog: &'a Catalog) -> Vec<(VmId, &'a Entry)> {
    let all = catalog.vms.iter().filter(|(id, entry)| pulling.vms.has(**id, &entry.labels));
    all.filter(|(id, entry)| entry.stance != Stance::Copy || state.vms.contains_key(id))
        .map(|(id, entry)| (*id, entry))
        .collect()
}

async fn follow(
    call: &Call,
    site: &str,
    remote: &Remote,
    pulling: &Pulling,
    catalog: &Catalog,
) -> BTreeMap<VmId, SeenVm> {
    let (mut all, mut planner) = (BTreeMap::new(), Planner::new(call, remote, pulling));
    for (id, entry) in chosen(&call.state(), pulling, catalog) {
        let created = async {
            let Some((host, config)) = planner.place(id, entry).await? else { return Ok(()) };
            let (source, name, has_no_files) =
                (site.to_owned(), entry.name.clone(), call.state().purged.contains_key(&id));
            change_vm(call, id, CustodyChange::Create { source, name, config: Box::new(config), host, has_no_files })
                .await
        };
        let obstacle = created.await.err().as_ref().map(in_words);
        all.insert(id, SeenVm { name: tame(&entry.name), stance: entry.stance, obstacle });
    }
    all
}

/// Finds a host for each new copy.
pub(super) struct Planner<'a> {
    call: &'a Call,
    remote: &'a Remote,
    pulling: &'a Pulling,
    sizes: Option<BTreeMap<VmId, Measured>>,
    promised_bytes: BTreeMap<HostId, u64>,
    notes: Vec<String>,
}

impl<'a> Planner<'a> {
    pub(super) fn new(call: &'a Call, remote: &'a Remote, pulling: &'a Pulling) -> Self {
        Self { call, remote, pulling, sizes: None, promised_bytes: BTreeMap::new(), notes: Vec::new() }
    }

    pub(super) fn into_notes(self) -> Vec<String> {
        self.notes
    }

    /// `None`: the pool has the VM already. An error says why the VM could not start on this site.
    pub(super) async fn place(&mut self, id: VmId, entry: &Entry) -> Result<Option<(HostId, VmConfig)>, ApiError> {
        let (state, member) = (self.call.state(), &self.call.member);
        if let Some(vm) = state.vms.get(&id) {
            let host = sites::receiving_host(&state, id, |host| member.is_online(host))
                .and_then(|host| state.members.get(&host));
            return match host {
                _ if entry.stance == Stance::Copy => Ok(None),
                Some(host) => self.fit(&state, id, entry, host).map(|_| None),
                None => Err(failed(format!("no host of {} is up and in service on this site", vm.name))),
            };
        }
        self.check_identity(&state, id, entry).await?;
        let mut why = failed("no host of this site is up and in service");
        for host in
            state.hosts_by_use().into_iter().filter(|host| member.is_online(host.id) && state.takes_vms(host.id))
        {
            let fitted = async {
                let config = self.fit(&state, id, entry, host)?;
                self.reserve(id, entry, host).await.map(|()| config)
            };
            match fitted.await {
                Ok(config) => return Ok(Some((host.id, config))),
                Err(error) => why = error,
            }
        }
        Err(why)
    }

    async fn check_identity(&self, state: &PoolState, id: VmId, entry: &Entry) -> Result<(), ApiError> {
        if let Some(deleted) = state.deleted.get(&id) {
            let hint =
                format!("restore it (ev vm-restore {0}), or begin a new copy (ev vm-purge {0})", deleted.vm.name);
            return Err(failed("it was deleted on this site").hint(hint));
        }
        state
            .check_vm_name(&entry.name)
            .map_err(|refusal| failed(refusal).hint("rename one of the VMs (ev vm-set --name)"))?;
        for host in state.hosts().filter(|_| state.purged.contains_key(&id)) {
            if measure_on(self.call, host, id).await?.has_folder {
                return Err(failed(format!("{} has not removed its earlier files yet", host.name)));
            }
        }
        Ok(())
    }

    fn fit(&self, state: &PoolState, id: VmId, entry: &Entry, host: &PoolMember) -> Result<VmConfig, ApiError> {
        let config = sites::fit(state, &entry.hardware, &self.pulling.networks, host).map_err(failed)?;
        state.check_config_of(id, &config).map_err(refused)?;
        match self
            .call
            .member
            .live
            .status_of(host.id)
            .filter(|status| status.memory_mib <= u64::from(config.memory_mib))
        {
            Some(status) => Err(failed(format!(
                "it needs {} MiB of memory, and {} has {}",
                config.memory_mib, host.name, status.memory_mib
            ))),
            None => Ok(config),
        }
    }

    async fn reserve(&mut self, id: VmId, entry: &Entry, host: &PoolMember) -> Result<(), ApiError> {
        if self.sizes.is_none() {
            self.sizes = Some(self.remote.ask(MeasureCatalog {}).await?);
        }
        let there = self
            .sizes
            .as_ref()
            .and_then(|sizes| sizes.get(&id))
            .ok_or_else(|| failed("no host of its own site can measure its disks"))?;
        let here = measure_on(self.call, host, id).await?;
        // Each state, the next round, and the replicas after a failover.
        let copies = if here.shares_blocks { 1 } else { self.pulling.keep.total().max(1) + 2 };
        let needed_bytes = there.taken_bytes.saturating_mul(copies.try_into().unwrap_or(u64::MAX));
        let promised_bytes = self.promised_bytes.entry(host.id).or_default();
        if promised_bytes.saturating_add(needed_bytes) > here.spare_bytes {
            let hint = if here.shares_blocks {
                "free space there"
            } else {
                "without XFS each state is a whole copy: keep fewer states"
            };
            return Err(failed(format!("{} has no room for {}", host.name, DiskSize(needed_bytes))).hint(hint));
        }
        *promised_bytes += needed_bytes;
        let name = tame(&entry.name);
        if !there.shares_blocks {
            self.notes.push(format!("the snapshots of {name} share no blocks on its own site. Each round copies and reads all its data there"));
        }
        if !here.shares_blocks {
            self.notes.push(format!(
                "files share no blocks on {}. Each round and each failover reads and writes all data of {name} there",
                host.name
            ));
        }
        Ok(())
    }
}

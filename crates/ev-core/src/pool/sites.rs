//! Other sites: the standby sites that may read this pool's VMs, and the sources from which this pool keeps copies.

pub(crate) mod custody;
mod receive;
pub(crate) mod refusal;
mod take;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use self::custody::{Custody, CustodyChange};
use self::refusal::SiteRefusal;
use super::{ADDRESSES_MAX, Outcome, PoolState, Refusal, Sealed, SnapshotPurpose, SnapshotStanding, check_name};
use crate::ids::{PoolId, SnapshotId, VmId};
use crate::schedules::Keep;
use crate::sites::{Holding, Report, SiteNews, Stance};

/// Most standby sites of a pool, and most sources; one more is refused.
pub const SITES_MAX: usize = 8;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sites {
    pub standbys: BTreeMap<String, Standby>,
    pub sources: BTreeMap<String, Source>,
    /// A VM without an entry has always belonged to this site.
    pub custody: BTreeMap<VmId, Custody>,
}

/// Some VMs of the source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Choice {
    All,
    Label(String),
    Vms(BTreeSet<VmId>),
}

/// A pool that keeps copies of this pool's VMs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standby {
    /// BLAKE3 of its token's secret. Empty: the token has ended.
    pub token_hash: String,
    pub vms: Choice,
    /// The first pool that has reported with the token. No other one can use it.
    pub pool: Option<PoolId>,
    pub every_s: u64,
    pub copies: BTreeMap<VmId, Held>,
}

/// A copy, as its standby site has last reported it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Held {
    pub is_owner: bool,
    pub newest: Option<SnapshotId>,
    /// The instant of the newest state. Without one: since when it is missing.
    pub unix_ms: u64,
}

/// A pool from which this one keeps copies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    pub pool: PoolId,
    pub pulling: Pulling,
    pub seen: Seen,
}

/// The settings for a source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pulling {
    pub addresses: Vec<SocketAddr>,
    pub token: Sealed,
    pub vms: Choice,
    pub every_s: u64,
    /// 0: no limit.
    pub limit_bytes_per_s: u64,
    /// This pool's name for a network of the source, where the names differ.
    pub networks: BTreeMap<String, String>,
    pub keep: Keep,
    /// The backup target from which a first copy begins.
    pub from_backups: Option<String>,
}

/// The chosen VMs, as the source has last shown them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seen {
    /// Why the source does not answer now.
    pub trouble: Option<String>,
    pub vms: BTreeMap<VmId, SeenVm>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeenVm {
    pub name: String,
    pub stance: Stance,
    /// Why this pool can't keep a copy.
    pub obstacle: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SitesChange {
    /// A standby site gets a token, which replaces its earlier one.
    Allow {
        site: String,
        token_hash: String,
        vms: Choice,
    },
    Revoke {
        site: String,
    },
    Reported {
        site: String,
        report: Report,
    },
    /// Adds a source, or changes its settings.
    Pull {
        site: String,
        pool: PoolId,
        pulling: Pulling,
    },
    /// The copies stay.
    EndPulling {
        site: String,
    },
    Saw {
        site: String,
        seen: Seen,
    },
    Vm {
        id: VmId,
        change: CustodyChange,
    },
}

/// The two names of a VM's snapshots for a standby site. No person can choose a name with spaces.
pub(crate) fn slots(site: &str) -> [String; 2] {
    [1, 2].map(|slot| format!("for {site} {slot}"))
}

impl Sites {
    /// The sites stay known, so that their late copies raise an alert.
    pub(super) fn end_tokens(&mut self) {
        self.standbys.values_mut().for_each(|standby| standby.token_hash.clear());
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl Choice {
    #[must_use]
    pub fn has(&self, vm: VmId, labels: &BTreeSet<String>) -> bool {
        match self {
            Self::All => true,
            Self::Label(label) => labels.contains(label),
            Self::Vms(vms) => vms.contains(&vm),
        }
    }
}

impl Standby {
    pub(crate) fn check_pool(&self, pool: PoolId) -> Result<(), SiteRefusal> {
        if self.pool.is_none_or(|known| known == pool) { Ok(()) } else { Err(SiteRefusal::TokenOfOtherPool) }
    }
}

fn check_room<T>(known: &BTreeMap<String, T>, site: &str) -> Result<(), Refusal> {
    check_name(site)?;
    if known.len() < SITES_MAX || known.contains_key(site) { Ok(()) } else { Err(Refusal::TooMany(SITES_MAX)) }
}

impl PoolState {
    /// All zeros before the pool exists.
    #[must_use]
    pub fn pool_id(&self) -> PoolId {
        self.pool.as_ref().map_or(PoolId(uuid::Uuid::nil()), |pool| pool.id)
    }

    /// # Errors
    /// There is none of this name.
    pub fn standby_site(&self, site: &str) -> Result<&Standby, Refusal> {
        Ok(self.sites.standbys.get(site).ok_or_else(|| SiteRefusal::NoSuchStandby(site.to_owned()))?)
    }

    /// # Errors
    /// There is none of this name.
    pub fn source_site(&self, site: &str) -> Result<&Source, Refusal> {
        Ok(self.sites.sources.get(site).ok_or_else(|| SiteRefusal::NoSuchSource(site.to_owned()))?)
    }

    /// The only source that may send states of a VM. Another one can take its place after a person has removed it.
    #[must_use]
    pub fn source_of(&self, vm: VmId) -> Option<(&String, &Source)> {
        let partner = self.sites.custody.get(&vm).and_then(|custody| custody.partner);
        let known = self.sites.sources.iter().find(|(_, source)| Some(source.pool) == partner);
        known.or_else(|| self.sites.sources.iter().find(|(_, source)| source.seen.vms.contains_key(&vm)))
    }

    pub(super) fn change_sites(&mut self, unix_ms: u64, change: SitesChange) -> Result<Outcome, Refusal> {
        let news = match change {
            SitesChange::Allow { site, token_hash, vms } => {
                check_room(&self.sites.standbys, &site)?;
                // The alerts continue until the site reports again.
                let (every_s, copies) =
                    self.sites.standbys.remove(&site).map(|old| (old.every_s, old.copies)).unwrap_or_default();
                self.sites.standbys.insert(site.clone(), Standby { token_hash, vms, pool: None, every_s, copies });
                SiteNews::Allowed(site)
            }
            SitesChange::Revoke { site } => {
                self.standby_site(&site)?;
                self.sites.standbys.remove(&site);
                self.release_snapshots_for(&site, &BTreeMap::new());
                SiteNews::Revoked(site)
            }
            SitesChange::Pull { site, pool, pulling } => {
                self.set_source(&site, pool, pulling)?;
                SiteNews::Pulling(site)
            }
            SitesChange::EndPulling { site } => {
                self.source_site(&site)?;
                self.sites.sources.remove(&site);
                SiteNews::PullingEnded(site)
            }
            SitesChange::Reported { site, report } => return self.note_report(unix_ms, &site, &report),
            SitesChange::Saw { site, seen } => {
                self.sites.sources.get_mut(&site).ok_or(SiteRefusal::NoSuchSource(site))?.seen = seen;
                return Ok(Outcome::Done);
            }
            SitesChange::Vm { id, change } => return self.change_custody(unix_ms, id, change).map(|()| Outcome::Done),
        };
        let pool = self.pool.as_ref().map_or_else(String::new, |pool| pool.name.clone());
        self.add_event(unix_ms, pool, super::EventKind::SitesChanged { news });
        Ok(Outcome::Done)
    }

    fn set_source(&mut self, site: &str, pool: PoolId, pulling: Pulling) -> Result<(), Refusal> {
        check_room(&self.sites.sources, site)?;
        if pulling.addresses.len() > ADDRESSES_MAX {
            return Err(Refusal::TooMany(ADDRESSES_MAX));
        }
        if pool == self.pool_id() {
            return Err(SiteRefusal::OwnPool.into());
        }
        if let Some((other, _)) = self.sites.sources.iter().find(|(name, known)| known.pool == pool && *name != site) {
            return Err(SiteRefusal::SourceKnown(other.clone()).into());
        }
        let seen =
            self.sites.sources.remove(site).filter(|old| old.pool == pool).map(|old| old.seen).unwrap_or_default();
        self.sites.sources.insert(site.to_owned(), Source { pool, pulling, seen });
        Ok(())
    }

    fn note_report(&mut self, unix_ms: u64, site: &str, report: &Report) -> Result<Outcome, Refusal> {
        let standby = self.standby_site(site)?;
        standby.check_pool(report.pool)?;
        let held = |vm: &VmId, &Holding { is_owner, newest, age_ms, .. }: &Holding| {
            let known = standby.copies.get(vm).filter(|known| (known.is_owner, known.newest) == (is_owner, newest));
            known.copied().unwrap_or(Held { is_owner, newest, unix_ms: unix_ms.saturating_sub(age_ms) })
        };
        let is_allowed = |vm: &VmId| self.vms.get(vm).is_some_and(|vm| standby.vms.has(vm.id, &vm.labels));
        let copies =
            report.vms.iter().filter(|(vm, _)| is_allowed(vm)).map(|(vm, told)| (*vm, held(vm, told))).collect();
        let standby = Standby { pool: Some(report.pool), every_s: report.every_s, copies, ..standby.clone() };
        self.release_snapshots_for(site, &standby.copies);
        self.sites.standbys.insert(site.to_owned(), standby);
        Ok(Outcome::Done)
    }

    /// Keeps the base of each copy, and a newer snapshot, which may be under way.
    fn release_snapshots_for(&mut self, site: &str, copies: &BTreeMap<VmId, Held>) {
        let base_ms = |held: &Held| held.newest.and_then(|id| self.snapshots.get(&id)).map_or(0, |base| base.unix_ms);
        let needed_from: BTreeMap<VmId, u64> = copies.iter().map(|(vm, held)| (*vm, base_ms(held))).collect();
        let names = slots(site);
        for snapshot in self.snapshots.values_mut() {
            let is_its = snapshot.purpose == SnapshotPurpose::Standby && names.contains(&snapshot.name);
            if is_its && needed_from.get(&snapshot.vm).is_none_or(|from_ms| snapshot.unix_ms < *from_ms) {
                snapshot.standing = SnapshotStanding::Deleted;
            }
        }
    }
}

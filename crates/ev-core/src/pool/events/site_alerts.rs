//! The keys, titles and cures of the alerts about a standby site.

use super::alert_kind::AlertKind;
use super::guard_alerts::Words;

/// Matches these alerts.
macro_rules! of_sites {
    () => {
        AlertKind::StandbySiteLate { .. } | AlertKind::CopiesLate { .. } | AlertKind::SitesConflict { .. }
    };
}
pub(super) use of_sites;

impl AlertKind {
    /// # Panics
    /// The alert does not match `of_sites!`.
    pub(super) fn site_words(&self) -> Words {
        let (key, predicate, action) = match self {
            Self::StandbySiteLate { site, .. } => (
                format!("standby-site-late/{site}"),
                "has a standby site that is late",
                format!(
                    "check that {site} is up and reaches this pool. ev standby-list there shows the reason. If that site is gone for \
                     good: ev standby-revoke {site}"
                ),
            ),
            Self::CopiesLate { site, .. } => (
                format!("copies-late/{site}"),
                "has copies that are late",
                format!(
                    "ev standby-list shows the age of each copy, and the reason. If the link is too slow, choose a longer interval: \
                     ev standby-set {site} --every 1h"
                ),
            ),
            Self::SitesConflict { site, .. } => (
                format!("sites-conflict/{site}"),
                "has VMs that another site claims too",
                "choose the site whose data is right. On the other one, shut each VM down and run ev standby-yield for it. The data \
                 there is kept"
                    .to_owned(),
            ),
            _ => unreachable!("this is no alert about sites"),
        };
        Words { key, predicate, action }
    }
}

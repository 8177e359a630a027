//! Starts this host's audit trail, and copies its records into the journal.

use std::io;
use std::sync::mpsc::{SyncSender, sync_channel};

use ev_api::audit::AuditView;
use ev_audit::{Deed, Trail};
use ev_notify::{is_journal_wanted, write_audit_to_journal};

use crate::config::Config;

/// Most records that wait for the journal. Further ones are not copied.
const COPIES_WAITING_MAX: usize = 4_096;

/// # Errors
/// The system starts no thread.
pub fn start(config: &Config) -> io::Result<Trail> {
    Trail::start(&config.state_dir.join("audit"), copy_to_journal(config.name.clone())?)
}

/// Starts the thread that copies the records of this host into its journal, if it has one. Records that journald does not take are only in the
/// trail.
fn copy_to_journal(host: String) -> io::Result<Option<SyncSender<(u64, Deed)>>> {
    if !is_journal_wanted() {
        return Ok(None);
    }
    let (copies, waiting) = sync_channel(COPIES_WAITING_MAX);
    std::thread::Builder::new().name("audit-journal".to_owned()).spawn(move || {
        for (number, deed) in waiting {
            if let Err(why) = write_audit_to_journal(&view(&host, number, deed)) {
                tracing::debug!(why, number, "the journal did not take a record of the audit trail");
            }
        }
    })?;
    Ok(Some(copies))
}

pub fn view(host: &str, number: u64, deed: Deed) -> AuditView {
    AuditView {
        time: deed.time,
        host: host.to_owned(),
        number,
        by: deed.by,
        from: deed.from,
        action: deed.action,
        object: deed.object,
        outcome: deed.outcome,
        more: deed.more,
    }
}

//! Tells the pool how far this host's audit trail has come, so that its end can't be cut off unnoticed.

use std::sync::Arc;
use std::time::Duration;

use ev_core::pool::{AuditMark, Command};

use crate::app::App;
use crate::host::clock::unix_ms_now;
use crate::pool::member::Member;

/// How often it is looked.
const INTERVAL: Duration = Duration::from_secs(60);

/// Runs until the task is ended.
pub async fn mark(app: Arc<App>, member: Arc<Member>) {
    let mut told = 0;
    loop {
        tokio::time::sleep(INTERVAL).await;
        let newest = app.audit.mark();
        if newest.number == told {
            continue;
        }
        let mark = AuditMark { unix_ms: unix_ms_now(), number: newest.number, hash: newest.hash };
        match member.propose(Command::AuditMark { host: member.host, mark }).await {
            Ok(_) => told = newest.number,
            Err(error) => tracing::debug!(%error, "the pool does not know yet how far the audit trail has come"),
        }
    }
}

//! Whether the storage of this host's replicas was looked at since the host's boot. Until then nothing is served from them (see
//! `vms::set_back`).

use tokio::sync::watch;

pub struct Looked {
    is_done: watch::Sender<bool>,
    /// Another machine is this host, so the look waits.
    has_twin: watch::Sender<bool>,
}

impl Looked {
    #[must_use]
    pub fn new(is_done: bool) -> Self {
        Self { is_done: watch::Sender::new(is_done), has_twin: watch::Sender::new(false) }
    }

    #[must_use]
    pub fn is_done(&self) -> bool {
        *self.is_done.borrow()
    }

    pub fn set_done(&self) {
        self.is_done.send_replace(true);
        self.has_twin.send_replace(false);
    }

    pub fn set_twin(&self) {
        self.has_twin.send_replace(true);
    }

    #[must_use]
    pub fn twin(&self) -> watch::Receiver<bool> {
        self.has_twin.subscribe()
    }

    pub async fn done(&self) {
        // The sender is this value's own.
        let _ = self.is_done.subscribe().wait_for(|done| *done).await;
    }
}

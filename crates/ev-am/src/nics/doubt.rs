//! On a standby: lets frames for the guest reach its TAP as soon as the active side falls silent.
//!
//! Each broadcast of the guest teaches the standby's bridge that the guest is behind the uplink. The bridge then drops the frames for
//! the guest that arrive there. If it forgets the address without need, a few frames go to all of its ports.

use std::time::Duration;

use ev_core::vm::NicConfig;
use ev_net::Links;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// Two messages of the active side are missing.
const SILENCE: Duration = Duration::from_millis(60);

/// Changes with each [`ev_checkpoint::LaneMessage::Alive`].
pub type Alive = watch::Receiver<()>;

/// The task for one NIC. It ends when this is dropped.
pub(super) struct Doubt(JoinHandle<()>);

impl Doubt {
    pub(super) fn start(mut alive: Alive, config: &NicConfig) -> Self {
        let (bridge, mac) = (config.bridge.clone(), config.mac);
        Self(tokio::spawn(async move {
            while falls_silent(&mut alive).await {
                if let Err(error) = async { Links::open()?.forget(&bridge, mac).await }.await {
                    tracing::debug!(%mac, %error, "could not make the bridge forget the guest; clients may have to send again");
                }
            }
        }))
    }
}

impl Drop for Doubt {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Returns once for each silence. `false`: no further message can come.
async fn falls_silent(alive: &mut Alive) -> bool {
    let mut heard = alive.changed().await;
    while heard.is_ok() {
        let Ok(next) = tokio::time::timeout(SILENCE, alive.changed()).await else { return true };
        heard = next;
    }
    false
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_silence_counts_once_and_punctual_messages_never() {
        let (speaks, mut alive) = watch::channel(());
        let (start, interval) = (Instant::now(), Duration::from_millis(25));
        let speaking = async {
            for _ in 0..10 {
                sleep(interval).await;
                speaks.send_replace(());
            }
        };
        assert!(tokio::join!(falls_silent(&mut alive), speaking).0);
        assert_eq!(start.elapsed(), interval * 10 + SILENCE);
        assert!(timeout(Duration::from_secs(9), falls_silent(&mut alive)).await.is_err());
        drop(speaks);
        assert!(!falls_silent(&mut alive).await);
    }
}

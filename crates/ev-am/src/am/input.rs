//! Passes keys and buttons on to the guest. They can be a password, so no log may have them.

use ev_wire::am::{AmAnswer, InputOrder};
use tokio::sync::oneshot;

use super::Am;

impl Am {
    pub(super) fn on_input(&self, order: InputOrder, answer: oneshot::Sender<AmAnswer>) {
        let qemu = self.part.guest().and_then(|guest| guest.qemu.clone());
        tokio::spawn(async move {
            let sent = match (qemu, order) {
                (None, _) => return answer.send(AmAnswer::Refused("the guest is starting or has ended".to_owned())),
                (Some(qemu), InputOrder::Type(bursts)) => qemu.type_keys(&bursts).await,
                (Some(qemu), InputOrder::Pass { event, at }) => qemu.give_input(event, at).await,
            };
            answer.send(sent.map_or_else(|error| AmAnswer::Refused(error.to_string()), |()| AmAnswer::Done))
        });
    }
}

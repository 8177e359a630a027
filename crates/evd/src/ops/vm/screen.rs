//! Stands between a VNC client and QEMU, so that a guest with checkpoints loses no key and no click (ADR 94).
//!
//! QEMU's VNC server drops input while the guest is paused. So keys and clicks go through the Availability Manager, which repeats
//! them until the guest runs. Everything else goes to the VNC server, and so does what the Availability Manager does not take.

mod messages;

use std::io;
use std::time::Duration;

use ev_core::ids::VmId;
use ev_core::input::{Control, InputEvent, Position};
use ev_core::vm::Vm;
use ev_wire::am::{AmCall, DeviceOrder, InputOrder};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};
use tokio::net::UnixStream;

use self::messages::{BUTTONS_BYTE, Message};
use super::ask_am::ask_am;
use crate::ops::Call;

const BUFFER_BYTES: usize = 64 << 10;
/// Longer than the Availability Manager waits for a paused guest.
const CALL_TIMEOUT: Duration = Duration::from_secs(6);
const BUTTONS: [(u8, Control); 3] = [(1, Control::LeftButton), (2, Control::MiddleButton), (4, Control::RightButton)];

/// Returns the client's end.
pub fn relay(call: Call, vm: VmId, qemu: UnixStream) -> DuplexStream {
    let (outer, inner) = tokio::io::duplex(BUFFER_BYTES);
    let ((mut from_client, mut to_client), (mut from_qemu, mut to_qemu)) = (tokio::io::split(inner), qemu.into_split());
    tokio::spawn(async move {
        let _ = tokio::io::copy(&mut from_qemu, &mut to_client).await;
        to_client.shutdown().await
    });
    tokio::spawn(async move {
        let mut input = Input { call, vm, held: Vec::new(), buttons: 0, screen: [0, 0] };
        // Each end of a connection is an error here.
        let _ = input.relay(&mut from_client, &mut to_qemu).await;
        for control in input.held.clone() {
            input.pass(InputEvent { control, is_down: false }, None).await;
        }
    });
    outer
}

struct Input {
    call: Call,
    vm: VmId,
    /// What has gone down through the Availability Manager. It must go up the same way, because the VNC server does not know of it.
    held: Vec<Control>,
    /// As the client has last sent them.
    buttons: u8,
    /// Width and height.
    screen: [u16; 2],
}

impl Input {
    async fn relay(
        &mut self,
        client: &mut (impl AsyncRead + Unpin),
        qemu: &mut (impl AsyncWrite + Unpin),
    ) -> io::Result<()> {
        let mut bytes = Vec::new();
        let choices = messages::version(client, &mut bytes).await?;
        qemu.write_all(&bytes).await?;
        for _ in 0..choices {
            qemu.write_u8(client.read_u8().await?).await?;
        }
        loop {
            let message = messages::next(client, &mut bytes).await?;
            match message {
                Message::Key { key, is_down } => {
                    // The VNC server ignores the release of a key that it has not pressed.
                    if self.pass(InputEvent { control: Control::Key(key), is_down }, None).await && is_down {
                        continue;
                    }
                }
                Message::Pointer { buttons, at } => bytes[BUTTONS_BYTE] = self.click(buttons, at).await,
                Message::Picture(size) => self.screen = size,
                Message::Other | Message::Unknown => {}
            }
            qemu.write_all(&bytes).await?;
            if message == Message::Unknown {
                return tokio::io::copy(client, qemu).await.map(drop);
            }
        }
    }

    /// Returns the buttons that are down for the VNC server.
    async fn click(&mut self, buttons: u8, at: [u16; 2]) -> u8 {
        let (changed, at) = (buttons ^ std::mem::replace(&mut self.buttons, buttons), Position::on(self.screen, at));
        let mut left = buttons;
        for (bit, control) in BUTTONS {
            let is_down = buttons & bit != 0;
            // The last movement may have been dropped. Without its position, a click could hit something else.
            if changed & bit != 0 && (at.is_some() || !is_down) {
                self.pass(InputEvent { control, is_down }, at).await;
            }
            if self.held.contains(&control) {
                left &= !bit;
            }
        }
        left
    }

    /// Returns whether the guest has got it.
    async fn pass(&mut self, event: InputEvent, at: Option<Position>) -> bool {
        let has_checkpoints = self.call.state().vms.get(&self.vm).is_some_and(Vm::sends_memory);
        let goes_this_way = self.held.contains(&event.control) || (event.is_down && has_checkpoints);
        if !goes_this_way {
            return false;
        }
        let order = AmCall::Device(DeviceOrder::Input(InputOrder::Pass { event, at }));
        let has_got_it = ask_am(&self.call.app, self.vm, &order, CALL_TIMEOUT).await.is_ok();
        self.held.retain(|control| *control != event.control);
        self.held.extend((has_got_it && event.is_down).then_some(event.control));
        has_got_it
    }
}

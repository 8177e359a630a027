//! What a person does at the keyboard and the mouse of a guest.

use serde::{Deserialize, Serialize};

/// A key or a button goes down or up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct InputEvent {
    pub control: Control,
    pub is_down: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Control {
    /// The key's scan code of the PC XT, plus 0x80 if that has the prefix 0xe0. QEMU and VNC number keys like this.
    Key(u8),
    LeftButton,
    MiddleButton,
    RightButton,
}

/// Events that the guest gets at one instant. QEMU's keyboard has room for 16 bytes, and an event usually takes up to three.
pub type Burst = Vec<InputEvent>;

/// The place of the pointer, from 0 at the left and the top to 32,767 at the right and the bottom.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    pub x: u32,
    pub y: u32,
}

impl Position {
    /// `None`: a screen of this width and height does not have that pixel.
    #[must_use]
    pub fn on([width, height]: [u16; 2], [x, y]: [u16; 2]) -> Option<Self> {
        let scaled = |pixel: u16, size: u16| (pixel < size).then(|| u32::from(pixel) * 0x7fff / u32::from(size));
        Some(Self { x: scaled(x, width)?, y: scaled(y, height)? })
    }
}

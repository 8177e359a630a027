//! Presses keys and buttons of a guest, and loses none of them.
//!
//! QEMU drops input while the guest is paused, as it is for each checkpoint. Only `input-send-event` says so (`ui/input.c`). QEMU
//! also drops keys when the keyboard's buffer is full (`hw/input/ps2.c`).

use std::time::Duration;

use ev_types::input::{Burst, Control, InputEvent, Position};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::guest::Guest;
use crate::qmp::{Qmp, QmpError, port};

/// How long one call may wait for the guest.
const TIME_MAX: Duration = Duration::from_secs(4);
const LOOK_INTERVAL: Duration = Duration::from_millis(1);
/// Lets a program of the guest take a key from the guest's driver.
const TIME_BETWEEN_KEYS: Duration = Duration::from_millis(10);
/// The status of the keyboard controller. Reading it changes nothing.
const STATUS_PORT: u16 = 0x64;
const HAS_UNREAD_BYTE: u8 = 0x01;

/// Why a guest has not got all input.
#[derive(Debug, thiserror::Error)]
pub enum InputError {
    /// QEMU refused, or did not answer.
    #[error(transparent)]
    Qmp(#[from] QmpError),
    /// For longer than a checkpoint takes.
    #[error("the guest is paused")]
    Paused,
    /// It hangs, or has no driver.
    #[error("the guest does not read its keyboard")]
    Unread,
}

impl Guest {
    /// Gives the guest this event as soon as it runs. The pointer moves to `at` first.
    ///
    /// # Errors
    /// It stays paused, or has no pointer that takes a position, or QEMU does not answer.
    pub async fn give_input(&self, event: InputEvent, at: Option<Position>) -> Result<(), InputError> {
        let axes = at.into_iter().flat_map(|Position { x, y }| [("x", x), ("y", y)]);
        let moves = axes.map(|(axis, value)| json!({"type": "abs", "data": {"axis": axis, "value": value}}));
        let events = moves.chain([for_qemu(event)]).collect();
        send(&self.qmp().await?, events, Instant::now() + TIME_MAX).await
    }

    /// Gives the guest each burst when it has read the one before.
    ///
    /// # Errors
    /// It has got only some of them.
    pub async fn type_keys(&self, bursts: &[Burst]) -> Result<(), InputError> {
        let (qmp, deadline) = (self.qmp().await?, Instant::now() + TIME_MAX);
        for (number, burst) in bursts.iter().enumerate() {
            let Err(error) = type_one(&qmp, burst, deadline).await else { continue };
            let (downs, ups): (Burst, Burst) = bursts[number..].iter().flatten().partition(|event| event.is_down);
            // No key may stay down. The first error is the one to report.
            let _ = send(&qmp, ups.into_iter().map(for_qemu).collect(), deadline).await;
            // Ctrl+Alt+Del can end QEMU before the keys are up.
            return if downs.is_empty() { Ok(()) } else { Err(error) };
        }
        Ok(())
    }
}

async fn type_one(qmp: &Qmp, burst: &[InputEvent], deadline: Instant) -> Result<(), InputError> {
    while port::value(&qmp.execute(port::COMMAND, port::question(STATUS_PORT)).await?)? & HAS_UNREAD_BYTE != 0 {
        if Instant::now() >= deadline {
            return Err(InputError::Unread);
        }
        sleep(TIME_BETWEEN_KEYS).await;
    }
    send(qmp, burst.iter().copied().map(for_qemu).collect(), deadline).await?;
    sleep(TIME_BETWEEN_KEYS).await;
    Ok(())
}

async fn send(qmp: &Qmp, events: Vec<Value>, deadline: Instant) -> Result<(), InputError> {
    loop {
        match qmp.execute("input-send-event", json!({ "events": events })).await {
            Err(QmpError::Refused { description, .. }) if description.contains("not running") => {}
            sent => return Ok(sent.map(drop)?),
        }
        if Instant::now() >= deadline {
            return Err(InputError::Paused);
        }
        sleep(LOOK_INTERVAL).await;
    }
}

fn for_qemu(InputEvent { control, is_down }: InputEvent) -> Value {
    let button = |name: &str| json!({"type": "btn", "data": {"down": is_down, "button": name}});
    match control {
        Control::Key(key) => json!({"type": "key", "data": {"down": is_down, "key": {"type": "number", "data": key}}}),
        Control::LeftButton => button("left"),
        Control::MiddleButton => button("middle"),
        Control::RightButton => button("right"),
    }
}

//! Checkpoints of a running guest, and a second QEMU that continues from one.

mod calls;
mod capture;
mod commands;
mod control;
mod flash;
mod ide;
mod pause;
mod processors;
mod self_test;
mod short_state;
mod spare;
mod standby;
mod stream;

pub use capture::{
    AroundPause, AtStop, Capture, CaptureError, Checkpoint, EpochBuffer, NotTaken, PAUSE_TIME_MAX, PauseTimes,
};
pub use control::PauseWay;
pub use processors::{Processors, WatchError};
pub(crate) use self_test::self_test;
pub use self_test::{Build, SelfTestError};
pub use spare::Spare;
pub use standby::{LOAD_TIME_MAX, Loader, PrepareError, RestoreError, ResumeTimes, Standby};
pub use stream::{DEVICE_STATE_BYTES_MAX, IncomingStream, StateError, check_state, incoming_stream};

//! What takes the bytes that a user uploads, and how much room they may take.

use std::fs::File;

use ev_api::{ApiError, ErrorCode};
use ev_core::size::DiskSize;
use ev_image::room::Room;

/// After this many bytes of an upload, the room on the disk is looked at again.
const ROOM_STEP_BYTES: usize = 32 << 20;

/// Longest name of an uploaded file, in bytes.
const NAME_BYTES_MAX: usize = 255;

/// # Errors
/// The name can't be shown in a list.
pub fn check_file_name(name: &str) -> Result<(), ApiError> {
    if name.len() > NAME_BYTES_MAX || name.chars().any(char::is_control) {
        return Err(ApiError::new(ErrorCode::Invalid, "the file's name is too long or has control characters")
            .hint(format!("give the file a name of at most {NAME_BYTES_MAX} bytes")));
    }
    Ok(())
}

/// The part of a file that a request brings: from `offset` to the file's end.
#[derive(Debug, Clone, Copy)]
pub struct Part {
    pub offset: u64,
    /// `None`: the sender does not say it.
    pub length_bytes: Option<u64>,
}

/// Takes the bytes of a file in order.
pub trait Sink: Send + 'static {
    /// Is told how many bytes are coming, before they come.
    ///
    /// # Errors
    /// They have no room.
    fn expect(&mut self, length_bytes: u64) -> Result<(), ApiError>;

    /// # Errors
    /// The disk is full or faulty, or the file is of a wrong kind.
    fn write(&mut self, bytes: &[u8]) -> Result<(), ApiError>;
}

/// Looks now and then whether an upload leaves enough room on the disk for the VMs.
#[derive(Debug)]
pub struct UploadRoom {
    host: String,
    /// Bytes that are still to come. 0: the sender has not said the length.
    coming_bytes: u64,
    unchecked_bytes: usize,
}

impl UploadRoom {
    /// On the disk of this host.
    pub fn on(host: &str) -> Self {
        Self { host: host.to_owned(), coming_bytes: 0, unchecked_bytes: ROOM_STEP_BYTES }
    }

    /// To be called before the first of `length_bytes` is written to `file`.
    ///
    /// # Errors
    /// They do not fit.
    pub fn expect(&mut self, file: &File, length_bytes: u64) -> Result<(), ApiError> {
        self.coming_bytes = length_bytes;
        self.check(file)
    }

    /// To be called before `count` more bytes are written to `file`.
    ///
    /// # Errors
    /// Too little is left.
    pub fn take(&mut self, file: &File, count: usize) -> Result<(), ApiError> {
        self.unchecked_bytes += count;
        if self.unchecked_bytes >= ROOM_STEP_BYTES {
            self.check(file)?;
        }
        self.coming_bytes = self.coming_bytes.saturating_sub(u64::try_from(count).unwrap_or(u64::MAX));
        Ok(())
    }

    fn check(&mut self, file: &File) -> Result<(), ApiError> {
        self.unchecked_bytes = 0;
        // A file system that does not say how much is free refuses the write itself when it is full.
        let Ok(room) = Room::around(file) else { return Ok(()) };
        if room.has(self.coming_bytes) {
            return Ok(());
        }
        let [free, reserved, coming] = [room.free_bytes, room.reserved_bytes(), self.coming_bytes].map(DiskSize);
        Err(ApiError::new(
            ErrorCode::NoSpace,
            format!(
                "host {} has no room for this file: {coming} are still to come, {free} are free, and \
                 {reserved} must stay free for its VMs",
                self.host
            ),
        )
        .hint("make room on that host, then upload the file again"))
    }
}

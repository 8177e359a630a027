//! Writes an uploaded file into the library.

use ev_api::{ApiError, ErrorCode};

use super::{Incoming, LibraryError};
use crate::stores::uploads::{Sink, UploadRoom};

/// An uploaded file that is not complete. Dropped before it is finished, it leaves nothing behind.
pub struct Upload {
    pub incoming: Incoming,
    pub room: UploadRoom,
}

impl Sink for Upload {
    fn expect(&mut self, length_bytes: u64) -> Result<(), ApiError> {
        self.room.expect(self.incoming.file(), length_bytes)
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), ApiError> {
        self.room.take(self.incoming.file(), bytes.len())?;
        self.incoming.write(bytes).map_err(refused)
    }
}

/// What a user is told about a file that was not taken in.
pub fn refused(error: LibraryError) -> ApiError {
    let code = match &error {
        LibraryError::BadHash(_) | LibraryError::WrongHash { .. } => ErrorCode::Invalid,
        LibraryError::Io { source, .. } if source.kind() == std::io::ErrorKind::StorageFull => ErrorCode::NoSpace,
        LibraryError::Io { .. } => ErrorCode::Internal,
    };
    ApiError::new(code, error.to_string())
}

//! Uploads that are not complete. A connection can break: what has arrived stays, and the next request continues there.
//!
//! ```text
//! (nothing) ──► one request sends ──► complete: handed over
//!                 │  ▲      │
//!     it breaks   │  │      └───────► refused: removed, and the reason is kept
//!     off, or a   ▼  │
//!     newer one   waits ── a day, or a minute if another upload needs the room ──► (nothing)
//!     comes
//! ```

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use ev_api::library::UploadView;
use ev_api::{ApiError, ErrorCode};
use tokio::sync::{OwnedMutexGuard, watch};

use super::uploads::{Part, Sink};

/// Uploads that are kept. Before one more begins, the one that has waited longest is removed.
const UPLOADS_MAX: usize = 32;
/// An upload of which nothing has arrived for so long is removed.
const KEEP: Duration = Duration::from_secs(24 * 3600);
/// If another upload needs its room, this is enough.
const KEEP_FROM_OTHERS: Duration = Duration::from_secs(60);
/// Between two looks for uploads that nobody continues.
const SWEEP_INTERVAL: Duration = Duration::from_secs(600);
/// How long a request waits for an older one of the same upload, which can be held up by the disk.
const OLDER_MAX: Duration = Duration::from_secs(30);

const NOTHING: UploadView = UploadView::Incomplete { received_bytes: 0 };

/// All of one kind, by name.
pub struct Unfinished<S>(Mutex<BTreeMap<String, Arc<Upload<S>>>>);

impl<S> Default for Unfinished<S> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

struct Upload<S> {
    /// Takes the bytes. The request that sends them holds the lock.
    sink: Arc<tokio::sync::Mutex<Option<S>>>,
    progress: watch::Sender<Progress>,
}

struct Progress {
    /// Number of the newest request. Older ones end.
    request: u64,
    view: UploadView,
    since: Instant,
}

impl<S: Sink> Unfinished<S> {
    /// How far the upload of this name is.
    pub fn view(&self, name: &str) -> UploadView {
        self.uploads().get(name).map_or(NOTHING, |upload| upload.progress.borrow().view.clone())
    }

    /// Lets a request send a part of the upload of this name, as soon as an older request has ended. `begin` makes what takes a new upload.
    ///
    /// # Errors
    /// The part does not begin where the upload stopped, or it is refused.
    pub async fn turn(
        &self,
        name: &str,
        part: Part,
        begin: impl FnOnce() -> Result<S, ApiError>,
    ) -> Result<Turn<S>, ApiError> {
        let upload = self.find_or_add(name);
        let mut request = 0;
        upload.progress.send_modify(|progress| {
            progress.request += 1;
            request = progress.request;
        });
        let free = tokio::time::timeout(OLDER_MAX, Arc::clone(&upload.sink).lock_owned()).await;
        let sink = free.map_err(|_| {
            ApiError::new(ErrorCode::TimedOut, "an older request for this upload still waits for the host's disk")
                .hint("check that disk, then try again")
        })?;
        let mut turn = Turn { received_bytes: 0, sink, upload, request };
        if part.offset == 0 {
            // The new upload writes to a file of the same name. So the old file must be removed first.
            let old = turn.sink.take();
            // Large files take a while to delete. Other tasks must not wait for that.
            let _ = tokio::task::spawn_blocking(move || drop(old)).await;
            turn.tell(NOTHING);
            match begin() {
                Ok(sink) => *turn.sink = Some(sink),
                Err(error) => return Err(turn.refuse(error)),
            }
        } else {
            turn.received_bytes = turn.check_offset(part.offset)?;
        }
        if let Some(coming_bytes) = part.length_bytes {
            if turn.sink.as_mut().is_some_and(|sink| sink.expect(coming_bytes).is_err()) {
                self.remove_left(KEEP_FROM_OTHERS, name);
            }
            turn.give(|sink| sink.expect(coming_bytes))?;
        }
        Ok(turn)
    }

    /// Removes uploads that nobody continues, for as long as it is polled.
    pub async fn sweep(&self) {
        loop {
            tokio::time::sleep(SWEEP_INTERVAL).await;
            self.remove_left(KEEP, "");
        }
    }

    /// Removes uploads of which nothing has arrived for this long, except the one of this name.
    fn remove_left(&self, long: Duration, except: &str) {
        let is_left = |name: &String, upload: &mut Arc<Upload<S>>| {
            name != except && upload.progress.borrow().since.elapsed() >= long
        };
        let left: Vec<_> = self.uploads().extract_if(.., is_left).collect();
        // Files are removed after the lock is free again.
        drop(left);
    }

    fn uploads(&self) -> MutexGuard<'_, BTreeMap<String, Arc<Upload<S>>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn find_or_add(&self, name: &str) -> Arc<Upload<S>> {
        let mut uploads = self.uploads();
        let is_one_too_many = uploads.len() >= UPLOADS_MAX && !uploads.contains_key(name);
        let oldest = uploads.iter().min_by_key(|(_, upload)| upload.progress.borrow().since);
        let oldest = oldest.filter(|_| is_one_too_many).map(|(name, _)| name.clone());
        let removed = oldest.and_then(|oldest| uploads.remove(&oldest));
        let add = || {
            let progress = watch::Sender::new(Progress { request: 0, view: NOTHING, since: Instant::now() });
            Arc::new(Upload { sink: Arc::default(), progress })
        };
        let upload = Arc::clone(uploads.entry(name.to_owned()).or_insert_with(add));
        drop(uploads);
        // Its file is removed after the lock is free again.
        drop(removed);
        upload
    }
}

/// An upload in the hands of the request that sends it. If the request breaks off, the next one can continue.
pub struct Turn<S> {
    received_bytes: u64,
    sink: OwnedMutexGuard<Option<S>>,
    upload: Arc<Upload<S>>,
    request: u64,
}

impl<S: Sink> Turn<S> {
    /// Takes the next bytes.
    ///
    /// # Errors
    /// They are refused, and the upload is removed.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), ApiError> {
        self.give(|sink| sink.write(bytes))?;
        self.received_bytes += u64::try_from(bytes.len()).unwrap_or(u64::MAX);
        self.tell(UploadView::Incomplete { received_bytes: self.received_bytes });
        Ok(())
    }

    /// Ready when a newer request continues the upload.
    pub fn is_over(&self) -> impl Future<Output = ()> + Send + use<S> {
        let (mut progress, own) = (self.upload.progress.subscribe(), self.request);
        async move {
            let _ = progress.wait_for(|progress| progress.request != own).await;
        }
    }

    /// All is there: hands over what took it.
    ///
    /// # Errors
    /// What `finish` says. The sender can read it later, too.
    pub fn finish<T>(mut self, finish: impl FnOnce(S) -> Result<T, ApiError>) -> Result<T, ApiError> {
        let sink = self.sink.take().expect("each turn has a sink");
        let finished = finish(sink).map_err(|error| self.refuse(error))?;
        self.tell(NOTHING);
        Ok(finished)
    }

    fn give(&mut self, work: impl FnOnce(&mut S) -> Result<(), ApiError>) -> Result<(), ApiError> {
        work(self.sink.as_mut().expect("each turn has a sink")).map_err(|error| self.refuse(error))
    }

    /// The number of bytes that have arrived, if that is `offset`.
    fn check_offset(&self, offset: u64) -> Result<u64, ApiError> {
        let received_bytes = match self.upload.progress.borrow().view {
            UploadView::Incomplete { received_bytes } if self.sink.is_some() => received_bytes,
            UploadView::Incomplete { .. } | UploadView::Complete | UploadView::Refused { .. } => 0,
        };
        if received_bytes == offset {
            return Ok(offset);
        }
        let message = format!("the upload can't continue at byte {offset}: {received_bytes} bytes of it have arrived");
        Err(ApiError::new(ErrorCode::Conflict, message).hint("continue there, or send the whole file").field("offset"))
    }

    /// Removes the upload, and keeps the reason.
    fn refuse(&mut self, error: ApiError) -> ApiError {
        *self.sink = None;
        self.tell(UploadView::Refused { error: error.clone() });
        error
    }

    fn tell(&self, view: UploadView) {
        self.upload.progress.send_if_modified(|progress| {
            (progress.view, progress.since) = (view, Instant::now());
            // Only newer requests wake the older one.
            false
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Refuses a zero.
    struct Bytes(Vec<u8>);

    impl Sink for Bytes {
        fn expect(&mut self, length_bytes: u64) -> Result<(), ApiError> {
            if length_bytes > 100 { Err(ApiError::new(ErrorCode::NoSpace, "too long")) } else { Ok(()) }
        }

        fn write(&mut self, bytes: &[u8]) -> Result<(), ApiError> {
            self.0.extend(bytes);
            if bytes.contains(&0) { Err(ApiError::new(ErrorCode::Invalid, "a zero")) } else { Ok(()) }
        }
    }

    async fn turn(uploads: &Unfinished<Bytes>, name: &str, offset: u64) -> Result<Turn<Bytes>, ApiError> {
        uploads.turn(name, Part { offset, length_bytes: None }, || Ok(Bytes(Vec::new()))).await
    }

    fn received(received_bytes: u64) -> UploadView {
        UploadView::Incomplete { received_bytes }
    }

    #[tokio::test]
    async fn the_next_request_continues_where_the_last_one_broke_off() {
        let uploads = Unfinished::default();
        turn(&uploads, "a", 0).await.unwrap().write(b"12").unwrap();
        assert_eq!(uploads.view("a"), received(2));
        for wrong in [1, 3] {
            assert_eq!(turn(&uploads, "a", wrong).await.err().unwrap().error, ErrorCode::Conflict);
        }
        let mut rest = turn(&uploads, "a", 2).await.unwrap();
        rest.write(b"345").unwrap();
        assert_eq!(uploads.view("a"), received(5));
        assert_eq!(rest.finish(|sink| Ok(sink.0)).unwrap(), b"12345");
        assert_eq!(uploads.view("a"), received(0));
    }

    #[tokio::test]
    async fn a_newer_request_ends_an_older_one_and_gets_all_that_has_arrived() {
        let uploads = Arc::new(Unfinished::default());
        let mut older = turn(&uploads, "a", 0).await.unwrap();
        older.write(b"12").unwrap();
        let newer = tokio::spawn({
            let uploads = Arc::clone(&uploads);
            async move { turn(&uploads, "a", 3).await.map(drop) }
        });
        older.is_over().await;
        older.write(b"3").unwrap();
        drop(older);
        newer.await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn a_refused_upload_is_removed_and_its_reason_is_kept() {
        let uploads = Unfinished::default();
        let mut bad = turn(&uploads, "a", 0).await.unwrap();
        bad.write(b"1").unwrap();
        assert!(bad.write(b"\0").is_err() && bad.sink.is_none());
        drop(bad);
        assert!(matches!(uploads.view("a"), UploadView::Refused { error } if error.message == "a zero"));
        let long = uploads.turn("b", Part { offset: 0, length_bytes: Some(101) }, || Ok(Bytes(Vec::new()))).await;
        assert_eq!(long.err().unwrap().error, ErrorCode::NoSpace);
        turn(&uploads, "a", 0).await.unwrap();
        assert_eq!(uploads.view("a"), received(0), "the file can be sent again");
    }

    #[tokio::test]
    async fn the_upload_that_has_waited_longest_makes_room_for_a_new_one() {
        let uploads = Unfinished::default();
        for number in 0..=UPLOADS_MAX {
            turn(&uploads, &number.to_string(), 0).await.unwrap().write(b"1").unwrap();
        }
        assert_eq!(uploads.view("0"), received(0));
        assert_eq!(uploads.view("1"), received(1));
    }
}

//! Reads a whole list from the kernel, such as that of the interfaces.

use std::time::Duration;

use futures::{Stream, StreamExt};
use rtnetlink::Error;

const ATTEMPTS_MAX: usize = 200;
const PAUSE: Duration = Duration::from_millis(10);

/// Asks again if the list has changed meanwhile, because it can then lack entries. A socket also sends only one list at a time.
pub(crate) async fn whole<T, S: Stream<Item = Result<T, Error>>>(ask: impl Fn() -> S) -> Result<Vec<T>, Error> {
    // To the end, also after an error: until then the socket is busy.
    let read = || async { ask().collect::<Vec<_>>().await.into_iter().collect() };
    for _ in 1..ATTEMPTS_MAX {
        match read().await {
            Err(Error::IncompleteDump) => {}
            Err(Error::NetlinkError(error)) if error.code == -libc::EBUSY => {}
            other => return other,
        }
        tokio::time::sleep(PAUSE).await;
    }
    read().await
}

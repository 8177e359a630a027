//! Follows the conversion of an uploaded image or an exported snapshot until it is over.

use std::time::Duration;

use ev_api::{ApiError, ErrorCode};
use ev_core::ids::HostId;
use ev_core::jobs::{Answer, Conversion, Converts, Look};
use uuid::Uuid;

use crate::host::clock;
use crate::ops::Call;

/// How often the pool master asks a host how far a conversion is.
const ASK_INTERVAL: Duration = Duration::from_millis(500);
/// How long the host may take to answer. After this time, the answer is [`Answer::Silent`].
const ASK_TIMEOUT: Duration = Duration::from_secs(3);

/// Asks the host how far the conversion is until it is over, and returns its outcome. `id` is the image or snapshot,
/// whose job shows the progress.
///
/// # Errors
/// The conversion has failed: why.
pub async fn follow<F: Future<Output = Answer>>(
    call: &Call,
    what: Converts,
    id: Uuid,
    host: HostId,
    ask: impl Fn() -> F,
) -> Result<String, ApiError> {
    let mut conversion = Conversion::new(clock::now(), call.state().member_name(host), what);
    loop {
        let answer = tokio::time::timeout(ASK_TIMEOUT, ask()).await.unwrap_or(Answer::Silent);
        match conversion.look(clock::now(), answer) {
            Look::UnderWay(progress) => call.member.live.works(id, progress),
            Look::Done(text) => return Ok(text),
            Look::Failed(why) => return Err(ApiError::new(ErrorCode::Refused, why)),
        }
        tokio::time::sleep(ASK_INTERVAL).await;
    }
}

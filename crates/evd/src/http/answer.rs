//! Answers: what an operation gives, as JSON, or what comes instead.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use ev_api::ApiError;

/// What is answered instead of what the route promises: an error, or the answer of the host that the request was sent on to.
#[derive(Debug)]
pub struct Instead(pub Response);

impl IntoResponse for Instead {
    fn into_response(self) -> Response {
        self.0
    }
}

impl From<ApiError> for Instead {
    fn from(error: ApiError) -> Self {
        let status = StatusCode::from_u16(error.error.http_status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        Self((status, Json(error)).into_response())
    }
}

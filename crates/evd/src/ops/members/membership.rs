//! This host's own membership: a pool made, joined, continued alone, left; and newcomers taken in.

use std::sync::Arc;

use ev_api::pool::{JoinedPool, PoolAlone, PoolCreate, PoolCreated, PoolJoin, PoolLeave};
use ev_api::vm::Done;
use ev_api::{ApiError, VersionView};

use crate::app::App;
use crate::between_hosts::{JoinAnswer, JoinRequest};
use crate::host::clock::unix_ms_now;
use crate::ops::{Call, to_the_end};
use crate::pool::{alone, create, join};

pub async fn create(app: Arc<App>, request: PoolCreate) -> Result<PoolCreated, ApiError> {
    to_the_end("making the pool", async move { create::create_pool(&app, request.name).await }).await
}

pub async fn join(app: Arc<App>, request: PoolJoin) -> Result<JoinedPool, ApiError> {
    to_the_end("joining the pool", async move { join::join(&app, request).await }).await
}

pub async fn continue_alone(app: Arc<App>, request: PoolAlone) -> Result<Done, ApiError> {
    let work = async move { alone::continue_alone(&app, request.other_host_is_off).await };
    to_the_end("continuing alone", work).await
}

pub async fn leave(app: Arc<App>, request: PoolLeave) -> Result<Done, ApiError> {
    to_the_end("leaving the pool", async move { alone::leave(&app, request.end_pool).await }).await
}

/// Takes a host in that has a one-time token.
pub async fn admit(call: &Call, request: JoinRequest) -> Result<JoinAnswer, ApiError> {
    join::admit(&call.member, request).await
}

/// What runs here. Asked before anything else, also of a host that belongs to no pool.
#[must_use]
pub fn version(app: &App) -> VersionView {
    let member = app.member().ok();
    VersionView {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        api: 1,
        host: app.config.name.clone(),
        member: member.is_some(),
        features: member.map_or(0, |member| member.state().features_at(unix_ms_now()).0),
    }
}

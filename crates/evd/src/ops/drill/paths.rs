//! Tests the quorum servers, the private links and the receivers of alerts.

use std::net::SocketAddr;

use ev_api::{ApiError, ErrorCode};
use ev_core::candidacy::LinkSpeed;
use ev_core::drill::Answer;
use ev_core::ids::{HostId, MemberId};

use crate::between_hosts::TestPrivateLink;
use crate::ops::Call;
use crate::ops::alerts::receivers;
use crate::ops::protection::link_speed::{self, Use};
use crate::pool::heartbeats::path_name;
use crate::remote;

pub(super) async fn quorum_server(call: &Call, server: MemberId) -> Answer {
    call.member.node.try_members().await.remove(&server).map_or(Answer::Silent, |answer| Answer::Quorum {
        round_trip_us: u64::try_from(answer.round_trip.as_micros()).unwrap_or(u64::MAX),
        confirms: answer.confirms,
        stopped: answer.stopped,
    })
}

pub(super) async fn link(call: &Call, from: HostId, link: (HostId, u8)) -> Result<Answer, ApiError> {
    let state = call.state();
    let LinkSpeed { mbit_per_s, .. } = match state.members.get(&from) {
        None => return Err(ApiError::new(ErrorCode::NotFound, "the host was removed")),
        Some(_) if from == call.member.host => link_here(call, link).await?,
        Some(host) => remote::ask(&call.member, host, TestPrivateLink { link }).await?,
    };
    Ok(Answer::Link { mbit_per_s })
}

pub async fn link_here(call: &Call, (to, number): (HostId, u8)) -> Result<LinkSpeed, ApiError> {
    let address = call.state().members.get(&to).and_then(|other| {
        Some(SocketAddr::new(*other.private.get(usize::from(number).checked_sub(1)?)?, other.peer.port()))
    });
    let address = address.ok_or_else(|| ApiError::new(ErrorCode::NotFound, "the other host has no such link"))?;
    let speed = link_speed::at(&call.member, to, path_name(number.into()), address, Use::Move).await;
    speed.map_err(|why| ApiError::new(ErrorCode::Unreachable, why))
}

pub(super) async fn receiver(call: &Call, name: String) -> Result<Answer, ApiError> {
    match receivers::test(call, Some(name)).await?.pop() {
        Some(test) if test.arrived => Ok(Answer::Accepted(test.answer)),
        Some(test) => Err(ApiError::new(ErrorCode::Unreachable, test.answer)),
        None => Err(ApiError::new(ErrorCode::NotFound, "the receiver was removed")),
    }
}

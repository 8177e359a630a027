//! The isolation address: checked when it is set, and shown with the hosts that reach it.

use std::net::IpAddr;
use std::time::Duration;

use ev_api::pool::{IsolationReachView, IsolationView};
use ev_api::{ApiError, ErrorCode};
use ev_core::pool::PoolState;
use ev_net::Ping;

use crate::errors::refuse;
use crate::ops::Call;
use crate::pool::member::Member;

/// How often the address is asked before it is refused, and how long each answer may take.
const QUESTIONS: u16 = 5;
const ANSWER_TIMEOUT: Duration = Duration::from_millis(300);
const HINT: &str =
    "give the IP address of a device that both hosts always reach over the management network, such as the gateway";

/// Reads what somebody has entered. Nothing: the address is removed.
///
/// # Errors
/// It is no address that could decide between the hosts, or it does not answer.
pub async fn chosen(call: &Call, text: &str) -> Result<Option<IpAddr>, ApiError> {
    if text.is_empty() {
        return Ok(None);
    }
    let address = check(&call.state(), text)?;
    if !answers(call.app.config.management_address, address).await {
        let text = format!("{address} does not answer this host (ping)");
        return refuse(ErrorCode::Refused, text, HINT);
    }
    Ok(Some(address))
}

fn check(state: &PoolState, text: &str) -> Result<IpAddr, ApiError> {
    let Ok(address) = text.parse::<IpAddr>() else {
        return refuse(ErrorCode::Invalid, format!("{text:?} is not an IP address"), HINT);
    };
    if address.is_unspecified() || address.is_loopback() || address.is_multicast() {
        return refuse(ErrorCode::Invalid, format!("{address} is not the address of another device"), HINT);
    }
    if ev_pool::membership::is_address_of_member(state, address) {
        let text = format!("{address} belongs to a member of the pool, and would be silent together with it");
        return refuse(ErrorCode::Invalid, text, HINT);
    }
    Ok(address)
}

async fn answers(own: IpAddr, address: IpAddr) -> bool {
    let Ok(ping) = Ping::new(own, address, QUESTIONS) else { return false };
    for number in 0..QUESTIONS {
        // A network that is down is what this is to find out.
        let _ = ping.ask(number);
        tokio::time::sleep(ANSWER_TIMEOUT).await;
        if !ping.answered().is_empty() {
            return true;
        }
    }
    false
}

/// `None`: the pool has no such address.
pub fn view(member: &Member, state: &PoolState) -> Option<IsolationView> {
    let address = state.settings.isolation_address?;
    let reach = |(id, name): (_, &String)| {
        let reaches = member.live.status_of(id)?.reaches_isolation?;
        Some(IsolationReachView { host: name.clone(), reaches })
    };
    let hosts = state.hosts().map(|host| (host.id, &host.name)).filter_map(reach).collect();
    Some(IsolationView { address, used: state.decides_by_isolation(), hosts })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_address_of_another_device_can_decide_between_the_hosts() {
        let state = PoolState::default();
        for bad in ["gateway", "192.0.2.1:80", "0.0.0.0", "127.0.0.1", "::1", "224.0.0.1"] {
            assert_eq!(check(&state, bad).unwrap_err().error, ErrorCode::Invalid, "{bad}");
        }
        assert_eq!(check(&state, "192.0.2.1").unwrap(), IpAddr::from([192, 0, 2, 1]));
    }
}

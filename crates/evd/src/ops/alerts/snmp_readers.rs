//! Who may ask hosts by SNMP: listed, set, removed.

use ev_api::receiver::{SnmpReaderSet, SnmpReaderView, SnmpVersion};
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_core::pool::{self, Command, SnmpReader, snmp_secret_fault};

use super::receivers;
use crate::errors::refuse;
use crate::ops::Call;

/// Longest name of a user of SNMP 3.
const USER_MAX: usize = 32;

pub fn list(call: &Call) -> Result<Vec<SnmpReaderView>, ApiError> {
    let view = |(name, reader): (&String, &SnmpReader)| SnmpReaderView {
        name: name.clone(),
        version: match reader.version {
            pool::SnmpVersion::V2c => SnmpVersion::V2c,
            pool::SnmpVersion::V3 => SnmpVersion::V3,
        },
    };
    Ok(call.state().snmp_readers.iter().map(view).collect())
}

pub async fn set(call: &Call, name: String, request: SnmpReaderSet) -> Result<Done, ApiError> {
    let is_user = request.version == SnmpVersion::V3;
    check(is_user, &request.password)?;
    if is_user && name.len() > USER_MAX {
        let message = format!("a user of SNMP 3 has a name of at most {USER_MAX} characters");
        return refuse(ErrorCode::Invalid, message, "choose a shorter one");
    }
    let version = match request.version {
        SnmpVersion::V2c => pool::SnmpVersion::V2c,
        SnmpVersion::V3 => pool::SnmpVersion::V3,
    };
    let old = call.state().snmp_readers.get(&name).map(|old| old.secret.clone());
    let reader = SnmpReader { version, secret: receivers::reseal(call, &request.password, old.as_ref())? };
    call.propose(Command::SnmpReaderSet { name, reader }).await?;
    Ok(Done::default())
}

pub async fn remove(call: &Call, name: String) -> Result<Done, ApiError> {
    call.propose(Command::SnmpReaderRemove { name }).await?;
    Ok(Done::default())
}

/// Whether SNMP can use a password or community.
pub fn check(is_password: bool, text: &str) -> Result<(), ApiError> {
    let invalid = |message| ApiError::new(ErrorCode::Invalid, message).hint("give another one").field("password");
    snmp_secret_fault(is_password, text).map_or(Ok(()), |fault| Err(invalid(fault)))
}

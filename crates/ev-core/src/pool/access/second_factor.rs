//! Second factors: after the password, a user gives a code that a phone shows, or a recovery code. Each code is accepted once.
//!
//! ```text
//!          Offer            On, with a first code           Off
//!  none ───────────► offered ───────────────────► in force ─────► none
//!                                                  │    ▲
//!                                                  └────┘ Offer and On: another phone. RecoveryCodes: new ones
//! ```
//!
//! An offered secret is shown to the user. Signing in does not ask for its codes until the user has given a first one.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::users::User;
use crate::pool::command::Outcome;
use crate::pool::events::receivers::Sealed;
use crate::pool::refusal::Refusal;
use crate::pool::state::PoolState;

/// What a user signs in with after the password.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecondFactor {
    /// The user's phone has this secret, too, and makes its codes from it (RFC 6238).
    pub secret: Sealed,
    /// The time step of the newest code that was accepted. Codes of this step and of earlier ones are refused.
    pub last_step: u64,
    /// Keyed hashes of the recovery codes that were not used yet.
    pub recovery: BTreeSet<String>,
}

/// A right code. It can have been used before.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SignInCode {
    /// From a phone.
    Phone {
        /// As it stands in the pool state. The user can have changed phones since the code was checked.
        secret: Sealed,
        step: u64,
    },
    /// The keyed hash of a recovery code.
    Recovery(String),
}

/// How a user's second factor changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FactorChange {
    /// The user gets a secret for a phone.
    Offer {
        secret: Sealed,
        /// Of the present second factor, if there is one.
        code: Option<SignInCode>,
    },
    /// The user has given the first code of the offered secret.
    On {
        secret: Sealed,
        step: u64,
        recovery: BTreeSet<String>,
        /// The hash of the session that stays. All others of the user end, because they began without this second factor.
        session: String,
    },
    /// `code` is `None` if somebody else removes the second factor.
    Off { code: Option<SignInCode> },
    /// The user gets new recovery codes. The old ones are no longer accepted.
    RecoveryCodes { code: SignInCode, recovery: BTreeSet<String> },
}

impl SecondFactor {
    /// Whether this code belongs to this second factor and was not used yet.
    #[must_use]
    pub fn accepts(&self, code: &SignInCode) -> bool {
        match code {
            SignInCode::Phone { secret, step } => *secret == self.secret && *step > self.last_step,
            SignInCode::Recovery(hash) => self.recovery.contains(hash),
        }
    }

    fn take(&mut self, code: &SignInCode) -> Result<(), Refusal> {
        if !self.accepts(code) {
            return Err(Refusal::CodeUsed);
        }
        match code {
            SignInCode::Phone { step, .. } => self.last_step = *step,
            SignInCode::Recovery(hash) => {
                self.recovery.remove(hash);
            }
        }
        Ok(())
    }
}

impl User {
    /// Accepts a code if the user has a second factor.
    pub(in crate::pool) fn take_code(&mut self, code: Option<&SignInCode>) -> Result<(), Refusal> {
        match (&mut self.second_factor, code) {
            (None, _) => Ok(()),
            (Some(factor), Some(code)) => factor.take(code),
            // The user has turned it on since the password was checked.
            (Some(_), None) => Err(Refusal::SignedOut),
        }
    }
}

impl PoolState {
    /// Whether one of the user's roles requires a second factor, and there is none.
    #[must_use]
    pub fn lacks_second_factor(&self, name: &str) -> bool {
        let (Some(from), Some(user)) = (self.settings.second_factor_from, self.users.get(name)) else { return false };
        user.second_factor.is_none() && user.grants.iter().any(|grant| grant.role >= from)
    }

    pub(in crate::pool) fn change_second_factor(
        &mut self,
        name: &str,
        change: FactorChange,
    ) -> Result<Outcome, Refusal> {
        let user = self.user(name)?;
        match change {
            FactorChange::Offer { secret, code } => {
                user.take_code(code.as_ref())?;
                user.offered = Some(secret);
            }
            FactorChange::On { secret, step, recovery, session } => {
                if user.offered.as_ref() != Some(&secret) {
                    return Err(Refusal::NoOffer);
                }
                user.offered = None;
                user.second_factor = Some(SecondFactor { secret, last_step: step, recovery });
                self.sessions.retain(|hash, other| other.user != name || *hash == session);
            }
            FactorChange::Off { code } => {
                let factor = user.second_factor.as_mut().ok_or_else(|| Refusal::NoSecondFactor(name.to_owned()))?;
                code.map_or(Ok(()), |code| factor.take(&code))?;
                (user.second_factor, user.offered) = (None, None);
            }
            FactorChange::RecoveryCodes { code, recovery } => {
                let factor = user.second_factor.as_mut().ok_or_else(|| Refusal::NoSecondFactor(name.to_owned()))?;
                factor.take(&code)?;
                factor.recovery = recovery;
            }
        }
        Ok(Outcome::Done)
    }
}

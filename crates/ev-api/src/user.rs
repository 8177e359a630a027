//! People: what they may do, how they sign in, and where they are signed in.

use jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::pool::Role;

/// Begins the object of a role that is for a label. No VM can have a name that begins so.
pub const LABEL: &str = "label=";

/// What a user may do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UserSet {
    /// The highest role that covers something is valid for it.
    pub roles: Vec<RoleOn>,
}

// Add no field that limits the role. When a client of an earlier release saves the roles of a user, it leaves out the
// fields that it does not know. The role would then be valid for the whole pool.
/// A role, and what it is valid for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RoleOn {
    pub role: Role,
    /// The only VM for which it is valid. `label=shop` means each VM while the VM has the label `shop`. Absent: the
    /// whole pool.
    #[serde(default)]
    pub vm: Option<String>,
}

/// A user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UserView {
    pub name: String,
    pub roles: Vec<RoleOn>,
    /// Whether the user has set a password.
    pub has_password: bool,
    /// Whether the user signs in with a code from a phone, too.
    #[serde(default)]
    pub has_second_factor: bool,
    /// Until when the user can set a password with an invitation. Absent: there is none.
    #[schemars(with = "Option<crate::schemas::Timestamp>")]
    pub invited_until: Option<Timestamp>,
    pub sessions: Vec<SessionView>,
    /// Whether the user can only look, because this question has come through the console of another pool.
    #[serde(default)]
    pub only_looks: bool,
}

/// A place where a user is signed in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SessionView {
    /// The address that the user signed in from, and the pool whose console was between.
    pub from: String,
    #[schemars(with = "crate::schemas::Timestamp")]
    pub since: Timestamp,
    #[schemars(with = "crate::schemas::Timestamp")]
    pub ends: Timestamp,
}

/// What lets a user set a password, once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UserInvited {
    /// It is shown only now.
    pub invitation: String,
    /// The address at which the console takes this invitation. Absent: the host is of an older version.
    #[serde(default)]
    pub link: Option<String>,
    #[schemars(with = "crate::schemas::Timestamp")]
    pub expires: Timestamp,
}

/// An invited user sets a password.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InvitationAccept {
    /// The secret part of the invitation.
    pub secret: String,
    pub password: String,
    /// As in [`SignIn::code`].
    #[serde(default)]
    pub code: Option<String>,
}

/// A name and a password.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SignIn {
    pub user: String,
    pub password: String,
    /// What an earlier sign-in of this user on the same machine answered. Strangers who guess passwords can't lock such a machine out.
    #[serde(default)]
    pub browser: Option<String>,
    /// From the user's phone, or a recovery code. Without it, the answer is `code-needed` if the user has a second factor and the password is right.
    #[serde(default)]
    pub code: Option<String>,
}

/// The password once more.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PasswordAgain {
    pub password: String,
}

/// A user who has signed in.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SignedIn {
    pub user: String,
    /// To be sent with each request. It is shown only now.
    pub token: String,
    /// To be kept for the next time: see [`SignIn::browser`]. Empty if the user has not given a password.
    pub browser: String,
    #[schemars(with = "crate::schemas::Timestamp")]
    pub ends: Timestamp,
    /// A role of the user requires a second factor. Until there is one, the user can only set it up.
    #[serde(default)]
    pub needs_second_factor: bool,
    /// With this code, a page of another host continues this session, once: see [`HandOver`]. Absent: the other hosts do not know the session.
    #[serde(default)]
    pub hand_over: Option<String>,
}

/// The page of another host continues here. The new session can do what that of the other page can, and ends at the same time.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HandOver {
    /// From [`SignedIn::hand_over`].
    pub code: String,
}

/// The password, and a code if the user has a second factor. A change of the second factor needs both, so a stolen session is not enough.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Proof {
    pub password: String,
    /// As in [`SignIn::code`].
    #[serde(default)]
    pub code: Option<String>,
}

/// A secret for the user's phone. It is shown only now.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SecondFactorOffer {
    /// In Base32, for phones without a camera.
    pub secret: String,
    /// The same as an `otpauth://` address, which phones read from a QR code.
    pub address: String,
}

/// The first code of a new second factor.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FirstCode {
    pub password: String,
    /// From the phone that has the new secret.
    pub code: String,
}

/// Each of them replaces a code from the phone, once. They are shown only now.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecoveryCodes {
    pub codes: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_role_has_no_field_that_clients_of_earlier_releases_leave_out() {
        let role = RoleOn { role: Role::Operator, vm: Some(format!("{LABEL}shop")) };
        let fields = serde_json::to_value(role).unwrap();
        assert_eq!(fields, serde_json::json!({ "role": "operator", "vm": "label=shop" }));
    }
}

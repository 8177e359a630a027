//! Who may do what: the one rule behind the API, the command line and the console.
//!
//! A viewer looks. An operator does what can be undone. An administrator does the rest.

use std::collections::BTreeSet;

use derive_more::Display;
use serde::{Deserialize, Serialize};

use crate::ids::VmId;

/// What somebody may do. Each role includes the ones before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Display)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    #[display("viewer")]
    Viewer,
    #[display("operator")]
    Operator,
    /// Always for the whole pool.
    #[display("administrator")]
    Administrator,
}

/// A role, and where it is valid.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    pub role: Role,
    pub on: Scope,
}

impl Grant {
    pub const ADMINISTRATOR: Self = Self { role: Role::Administrator, on: Scope::Pool };
}

/// Where a role is valid.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Scope {
    Pool,
    /// For each VM while it has this label.
    Label(String),
    Vm(VmId),
}

/// What a user who has signed in can do without giving the password again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SignIn {
    /// Set up the second factor that one of the roles requires.
    SetsUp,
    /// Look.
    Looks,
    /// All but letting people or machines in.
    Acts,
    /// All that the roles allow.
    Fresh,
}

/// Who asks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Caller {
    /// root on the host that was asked.
    Root,
    /// Another host of the pool: for itself, or for root there.
    Host,
    /// A program with a token.
    Token(Grant),
    /// A person who has signed in.
    User {
        grants: Vec<Grant>,
        sign_in: SignIn,
        /// The most that the person can do by this way, with any password. It is less through the console of another pool.
        most: SignIn,
    },
    /// The standby site of this name, with its token.
    StandbySite(String),
    /// Nobody whom the pool knows.
    Stranger,
}

/// What a request does, as far as it decides who may make it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Action {
    /// Looks.
    See,
    /// Does what can be undone: starts, stops, protects, switches, compares.
    Operate,
    /// Creates, changes or deletes.
    Administer,
    /// Lets people or machines into the pool, or removes them. No token can do this: a thief could make another token with it. A person can, with a
    /// password that was given lately.
    GrantAccess,
    /// Changes how the caller himself signs in, or signs him out. The operation asks for the password where it is needed.
    OwnSignIn,
    /// What hosts ask each other.
    ServeHost,
    /// Takes and reads the snapshots for a standby site.
    ServeStandbySite,
    /// Changes which pool this host belongs to.
    ChangeMembership,
    /// Needs no right, since it tells nothing about the pool, or brings a proof of its own.
    Open,
}

/// What a request is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Object<'a> {
    Pool,
    /// All VMs that have this label, now or later.
    Label(&'a str),
    /// A VM, and the labels that it has now.
    Vm(VmId, &'a BTreeSet<String>),
    /// A list, of which each caller gets the part that he may see.
    Part,
}

/// What the caller lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Needs {
    /// To say who he is.
    SignIn,
    /// To give the password again.
    Password,
    /// To use a console of this pool itself.
    OwnConsole,
    /// To set up a second factor.
    SecondFactor,
    Role(Role),
    /// To be root on a host of the pool.
    Root,
    /// To be root on the very host that was asked.
    RootHere,
    /// To be a host of the pool.
    Host,
    /// To be a standby site.
    StandbySite,
}

/// Whether the caller may do this.
///
/// # Errors
/// What the caller lacks for it.
pub fn may(caller: &Caller, action: Action, object: Object<'_>) -> Result<(), Needs> {
    let (role, sign_in) = match action {
        Action::Open => return Ok(()),
        Action::ServeStandbySite => {
            return if matches!(caller, Caller::StandbySite(_)) { Ok(()) } else { Err(Needs::StandbySite) };
        }
        Action::OwnSignIn if matches!(caller, Caller::Stranger | Caller::StandbySite(_)) => return Err(Needs::SignIn),
        Action::OwnSignIn => return Ok(()),
        Action::See => (Role::Viewer, SignIn::Looks),
        Action::Operate => (Role::Operator, SignIn::Acts),
        Action::Administer => (Role::Administrator, SignIn::Acts),
        Action::GrantAccess => (Role::Administrator, SignIn::Fresh),
        Action::ServeHost => return is_one(caller, &[Caller::Root, Caller::Host], Needs::Host),
        Action::ChangeMembership => return is_one(caller, &[Caller::Root], Needs::RootHere),
    };
    let has_role = |grant: &Grant| grant.role >= role && covers(&grant.on, object);
    match caller {
        Caller::Root | Caller::Host => Ok(()),
        Caller::Token(_) if action == Action::GrantAccess => Err(Needs::Root),
        Caller::Token(grant) if has_role(grant) => Ok(()),
        Caller::User { sign_in: SignIn::SetsUp, .. } => Err(Needs::SecondFactor),
        Caller::User { grants, sign_in: given, most } if grants.iter().any(has_role) => {
            if *most < sign_in {
                Err(Needs::OwnConsole)
            } else if *given < sign_in {
                Err(Needs::Password)
            } else {
                Ok(())
            }
        }
        Caller::Token(_) | Caller::User { .. } | Caller::StandbySite(_) => Err(Needs::Role(role)),
        Caller::Stranger if action == Action::GrantAccess => Err(Needs::Root),
        Caller::Stranger => Err(Needs::SignIn),
    }
}

fn is_one(caller: &Caller, allowed: &[Caller], needs: Needs) -> Result<(), Needs> {
    if allowed.contains(caller) { Ok(()) } else { Err(needs) }
}

/// The highest of these roles that is valid for the object.
#[must_use]
pub fn highest_role(grants: &[Grant], object: Object<'_>) -> Option<Role> {
    grants.iter().filter(|grant| covers(&grant.on, object)).map(|grant| grant.role).max()
}

fn covers(scope: &Scope, object: Object<'_>) -> bool {
    match (scope, object) {
        (Scope::Pool, _) | (_, Object::Part) => true,
        (Scope::Label(own), Object::Label(asked)) => own == asked,
        (Scope::Label(own), Object::Vm(_, labels)) => labels.contains(own),
        (Scope::Vm(own), Object::Vm(asked, _)) => *own == asked,
        (Scope::Label(_) | Scope::Vm(_), Object::Pool) | (Scope::Vm(_), Object::Label(_)) => false,
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    const OWN: VmId = VmId(Uuid::from_u128(1));
    const OTHER: VmId = VmId(Uuid::from_u128(2));
    static NO_LABELS: BTreeSet<String> = BTreeSet::new();

    fn token(role: Role, on: Scope) -> Caller {
        Caller::Token(Grant { role, on })
    }

    fn administrator(sign_in: SignIn, most: SignIn) -> Caller {
        Caller::User { grants: vec![Grant::ADMINISTRATOR], sign_in, most }
    }

    #[test]
    fn each_role_includes_the_ones_before_it() {
        let all =
            [(Action::See, Role::Viewer), (Action::Operate, Role::Operator), (Action::Administer, Role::Administrator)];
        for role in [Role::Viewer, Role::Operator, Role::Administrator] {
            for (action, needed) in all {
                let expected = if role >= needed { Ok(()) } else { Err(Needs::Role(needed)) };
                assert_eq!(may(&token(role, Scope::Pool), action, Object::Pool), expected, "{role:?} {action:?}");
            }
        }
    }

    #[test]
    fn a_role_on_one_vm_opens_only_that_one_and_its_part_of_lists() {
        let operator = token(Role::Operator, Scope::Vm(OWN));
        assert_eq!(may(&operator, Action::Operate, Object::Vm(OWN, &NO_LABELS)), Ok(()));
        assert_eq!(may(&operator, Action::See, Object::Part), Ok(()));
        for object in [Object::Vm(OTHER, &NO_LABELS), Object::Label("shop"), Object::Pool] {
            assert_eq!(may(&operator, Action::See, object), Err(Needs::Role(Role::Viewer)), "{object:?}");
        }
    }

    #[test]
    fn a_role_for_a_label_is_valid_for_vms_with_the_label_and_shows_them_in_lists() {
        let operator = token(Role::Operator, Scope::Label("shop".to_owned()));
        let labels = |labels: &[&str]| labels.iter().map(|label| (*label).to_owned()).collect::<BTreeSet<_>>();
        let (with, without) = (labels(&["shop", "web"]), labels(&["web"]));
        assert_eq!(may(&operator, Action::Operate, Object::Vm(OWN, &with)), Ok(()));
        assert_eq!(may(&operator, Action::Administer, Object::Vm(OWN, &with)), Err(Needs::Role(Role::Administrator)));
        assert_eq!(may(&operator, Action::See, Object::Part), Ok(()), "even if no VM has the label");
        for object in [Object::Vm(OWN, &without), Object::Label("web"), Object::Pool] {
            assert_eq!(may(&operator, Action::See, object), Err(Needs::Role(Role::Viewer)), "{object:?}");
        }
    }

    #[test]
    fn no_token_lets_anybody_in_or_speaks_for_a_host() {
        let administrator = Caller::Token(Grant::ADMINISTRATOR);
        for action in [Action::GrantAccess, Action::ServeHost, Action::ChangeMembership] {
            assert!(may(&administrator, action, Object::Pool).is_err(), "{action:?}");
        }
        assert_eq!(may(&Caller::Host, Action::ChangeMembership, Object::Pool), Err(Needs::RootHere));
        assert_eq!(may(&Caller::Root, Action::ChangeMembership, Object::Pool), Ok(()));
    }

    #[test]
    fn a_person_may_what_one_of_the_roles_allows_and_gives_the_password_again_for_more() {
        let user = |sign_in| {
            let grants =
                vec![Grant { role: Role::Viewer, on: Scope::Pool }, Grant { role: Role::Operator, on: Scope::Vm(OWN) }];
            Caller::User { grants, sign_in, most: SignIn::Fresh }
        };
        assert_eq!(may(&user(SignIn::Looks), Action::See, Object::Pool), Ok(()));
        let (own, other) = (Object::Vm(OWN, &NO_LABELS), Object::Vm(OTHER, &NO_LABELS));
        assert_eq!(may(&user(SignIn::Looks), Action::Operate, own), Err(Needs::Password));
        assert_eq!(may(&user(SignIn::Acts), Action::Operate, own), Ok(()));
        assert_eq!(may(&user(SignIn::Fresh), Action::Operate, other), Err(Needs::Role(Role::Operator)));
        let administrator = |sign_in| administrator(sign_in, SignIn::Fresh);
        assert_eq!(may(&administrator(SignIn::Acts), Action::Administer, Object::Pool), Ok(()));
        assert_eq!(may(&administrator(SignIn::Acts), Action::GrantAccess, Object::Pool), Err(Needs::Password));
        assert_eq!(may(&administrator(SignIn::Fresh), Action::GrantAccess, Object::Pool), Ok(()));
        assert_eq!(may(&administrator(SignIn::Fresh), Action::ChangeMembership, Object::Pool), Err(Needs::RootHere));
    }

    #[test]
    fn a_user_who_lacks_a_required_second_factor_can_only_set_it_up() {
        let administrator = administrator(SignIn::SetsUp, SignIn::Fresh);
        for action in [Action::See, Action::Operate, Action::Administer, Action::GrantAccess] {
            assert_eq!(may(&administrator, action, Object::Part), Err(Needs::SecondFactor), "{action:?}");
        }
        assert_eq!(may(&administrator, Action::OwnSignIn, Object::Pool), Ok(()));
    }

    #[test]
    fn the_console_of_another_pool_limits_what_a_password_allows() {
        let through = |most, action| may(&administrator(SignIn::Fresh, most), action, Object::Pool);
        assert_eq!(through(SignIn::Looks, Action::See), Ok(()));
        assert_eq!(through(SignIn::Looks, Action::Operate), Err(Needs::OwnConsole));
        assert_eq!(through(SignIn::Acts, Action::Administer), Ok(()));
        assert_eq!(through(SignIn::Acts, Action::GrantAccess), Err(Needs::OwnConsole));
        let viewer = Caller::User {
            grants: vec![Grant { role: Role::Viewer, on: Scope::Pool }],
            sign_in: SignIn::Fresh,
            most: SignIn::Looks,
        };
        assert_eq!(may(&viewer, Action::Operate, Object::Pool), Err(Needs::Role(Role::Operator)), "it is said first");
    }

    #[test]
    fn a_stranger_may_do_nothing_but_what_is_open() {
        for action in [
            Action::OwnSignIn,
            Action::See,
            Action::Operate,
            Action::Administer,
            Action::GrantAccess,
            Action::ServeHost,
        ] {
            assert!(may(&Caller::Stranger, action, Object::Part).is_err(), "{action:?}");
        }
        assert_eq!(may(&Caller::Stranger, Action::Open, Object::Pool), Ok(()));
    }
}

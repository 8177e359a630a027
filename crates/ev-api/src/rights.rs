//! Who may do what: a table for people, made from the table of routes.
//!
//! `docs/user/rights.md` is this table. After a change of the API: `cargo run --package ev-api --example describe`.

use std::collections::BTreeSet;
use std::fmt::Write;

use ev_core::access::{Caller, Grant, Object, Role, Scope, SignIn, may};
use ev_core::ids::VmId;
use uuid::Uuid;

use crate::route::{About, Row};
use crate::routes::ALL;

/// The VM that a role is valid for.
const OWN: VmId = VmId(Uuid::from_u128(1));
static NO_LABELS: BTreeSet<String> = BTreeSet::new();

/// Those who can ask, from the one who may do least to the one who may do most.
fn callers() -> [(&'static str, Caller); 7] {
    let administrator =
        Caller::User { grants: vec![Grant::ADMINISTRATOR], sign_in: SignIn::Fresh, most: SignIn::Fresh };
    [
        ("anybody", Caller::Stranger),
        ("viewer", token(Role::Viewer, Scope::Pool)),
        ("operator", token(Role::Operator, Scope::Pool)),
        ("administrator", token(Role::Administrator, Scope::Pool)),
        ("administrator who has just signed in", administrator),
        ("root on any host", Caller::Host),
        ("root on this host", Caller::Root),
    ]
}

/// The heading of each table, and how the paths in it begin after `/v1/`. The last table has all other paths.
const SUBJECTS: [(&str, &[&str]); 9] = [
    ("VMs", &["vms", "deleted-vms"]),
    ("Disks, snapshots and files", &["disks", "snapshots", "exports", "images", "library"]),
    ("Backups", &["backups", "backup-targets", "backup-files", "deleted-backups", "removed-backup-targets"]),
    ("Standby sites", &["sites"]),
    ("Hosts, quorum servers, storages and networks", &["hosts", "quorum-servers", "storages", "networks"]),
    ("Events, jobs and alerts", &["events", "jobs", "alerts", "stream", "receivers", "receivers-test", "snmp-readers"]),
    ("Signing in", &["sign-in", "session", "invitations", "second-factor"]),
    ("Users, tokens and certificates", &["users", "tokens", "certificate", "audit"]),
    ("The pool", &[]),
];

fn token(role: Role, on: Scope) -> Caller {
    Caller::Token(Grant { role, on })
}

/// The tables, in Markdown: one for each subject.
#[must_use]
pub fn table() -> String {
    let subject_of = |row: &Row| {
        let first = row.path.split('/').nth(2).unwrap_or_default();
        SUBJECTS.iter().position(|(_, paths)| paths.contains(&first)).unwrap_or(SUBJECTS.len() - 1)
    };
    let mut text = String::new();
    for (subject, (heading, _)) in SUBJECTS.iter().enumerate() {
        let _ = write!(
            text,
            "## {heading}\n\n| what | request | lowest role | with a role for some VMs |\n|---|---|---|---|\n"
        );
        for row in ALL.iter().map(|route| &route.row).filter(|row| subject_of(row) == subject) {
            let (lowest, for_some) = allowed(row);
            let _ = writeln!(
                text,
                "| {} | `{} {}` | {lowest} | {for_some} |",
                row.summary.trim(),
                row.verb.method(),
                row.path
            );
        }
        text.push('\n');
    }
    text.trim_end().to_owned()
}

/// The lowest role that may make the request, and what somebody gets who has this role for some VMs only.
fn allowed(row: &Row) -> (&'static str, &'static str) {
    let (object, own) = match row.about {
        About::Pool => (Object::Pool, "yes"),
        About::Vm => (Object::Vm(OWN, &NO_LABELS), "these VMs"),
        About::Part => (Object::Part, "the part about these VMs"),
    };
    let is_allowed = |caller: &Caller| may(caller, row.action, object).is_ok();
    let lowest = callers().into_iter().find(|(_, caller)| is_allowed(caller)).map_or("nobody", |(name, _)| name);
    (lowest, if is_allowed(&token(Role::Operator, Scope::Vm(OWN))) { own } else { "no" })
}

/// The whole document.
#[must_use]
pub fn document() -> String {
    format!(
        "# Who may do what\n\n\
         A *viewer* looks. An *operator* does what can be undone: starts, shuts down, protects and switches VMs. An *administrator* does the rest. \
         The first two can be for one VM: `ev token-create --role operator --vm db01`. They can also be for \
         all VMs with a label: `ev token-create --role operator --label shop`.\n\n\
         A program shows its token. A person signs in, and can do the same with the same role. Letting anybody in or locking anybody out needs an \
         administrator whose password was given in the last 15 minutes; no token can do it. A change of a VM's labels needs the same. root on a host of \
         the pool needs neither. *This host* is the one whose membership changes.\n\n\
         Each role may also do what the lower ones may: anybody, viewer, operator, administrator, administrator who has just signed in, root \
         on any host, root on this host.\n\n\
         {}\n",
        table()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each route stands here with each role. Whoever adds one sees what it opens, and to whom.
    #[test]
    fn the_document_in_the_repository_has_each_route_with_each_role() {
        let file = include_str!("../../../docs/user/rights.md");
        assert!(
            file == document(),
            "look at what changes, by: cargo run --package ev-api --example describe && git diff"
        );
    }
}

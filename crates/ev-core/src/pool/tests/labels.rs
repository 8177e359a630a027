//! Tests labels of VMs, and the rights that they give.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::super::fixtures::{create, pool, upgraded, vm_id};
use super::super::*;
use crate::access::{Action, Caller, Grant, Object, Role, Scope, SignIn, may};

const LABELS: [&str; 3] = ["shop", "web", "db"];
const ACTIONS: [Action; 3] = [Action::See, Action::Operate, Action::Administer];

fn label(number: u8, labels: &[&str]) -> Command {
    Command::VmLabels { id: vm_id(number), labels: labels.iter().map(|label| (*label).to_owned()).collect() }
}

fn operator_of_shop() -> Grant {
    Grant { role: Role::Operator, on: Scope::Label("shop".to_owned()) }
}

fn person(grants: Vec<Grant>) -> Caller {
    Caller::User { grants, sign_in: SignIn::Fresh, most: SignIn::Fresh }
}

#[test]
fn a_role_for_a_label_is_valid_while_the_vm_has_the_label_also_after_a_deletion_of_the_vm() {
    let mut state = upgraded(pool());
    state.must(create(1));
    let (anna, vm) = (person(vec![operator_of_shop()]), Scope::Vm(vm_id(1)));
    let operates = |state: &PoolState| may(&anna, Action::Operate, state.object(&vm)).is_ok();
    assert!(!operates(&state));
    state.must(label(1, &["web", "shop"]));
    assert_eq!(state.events.back().unwrap().text, "labels changed to shop, web");
    assert!(operates(&state));
    state.must(Command::VmDelete { id: vm_id(1) });
    assert!(operates(&state), "she still sees the jobs of the VM");
    state.must(Command::VmRestore { id: vm_id(1), name: None });
    assert!(operates(&state));
    state.must(label(1, &["web"]));
    assert!(!operates(&state));
}

#[test]
fn labels_are_names_and_a_vm_has_a_limited_number_of_them() {
    let mut state = upgraded(pool());
    state.must(create(1));
    assert_eq!(state.must_refuse(label(1, &["web", "two words"])), Refusal::BadName("two words".to_owned()));
    assert_eq!(state.must_refuse(label(2, &["web"])), Refusal::NoSuchVm);
    let many: Vec<String> = (0..=LABELS_MAX).map(|number| format!("label{number}")).collect();
    let many: Vec<&str> = many.iter().map(String::as_str).collect();
    assert!(matches!(state.must_refuse(label(1, &many)), Refusal::TooManyDevices { .. }));
    state.must(label(1, &many[1..]));
}

fn labels() -> impl Strategy<Value = BTreeSet<String>> {
    let some = proptest::sample::subsequence(LABELS.to_vec(), 0..=LABELS.len());
    some.prop_map(|labels| labels.into_iter().map(str::to_owned).collect())
}

fn grant() -> impl Strategy<Value = Grant> {
    let on = prop_oneof![
        1 => Just(Scope::Pool),
        3 => proptest::sample::select(LABELS.to_vec()).prop_map(|label| Scope::Label(label.to_owned())),
        2 => (1_u8..=3).prop_map(|number| Scope::Vm(vm_id(number))),
    ];
    let role = prop_oneof![Just(Role::Viewer), Just(Role::Operator)];
    prop_oneof![
        1 => Just(Grant::ADMINISTRATOR),
        9 => (role, on).prop_map(|(role, on)| Grant { role, on }),
    ]
}

fn grants() -> impl Strategy<Value = Vec<Grant>> {
    proptest::collection::vec(grant(), 1..4)
}

proptest! {
    #[test]
    fn a_token_never_allows_what_its_owner_may_not_do(
        labels_of_vms in proptest::collection::vec(labels(), 3),
        grants in grants(),
        asked in grant(),
    ) {
        let mut state = upgraded(pool());
        for (number, labels) in (1..).zip(labels_of_vms) {
            state.must(create(number));
            state.must(Command::VmLabels { id: vm_id(number), labels });
        }
        let anna = "anna".to_owned();
        state.must(Command::UserSet { name: anna.clone(), grants: grants.clone() });
        let rights = Some(TokenRights { grant: asked.clone(), expires_unix_ms: u64::MAX });
        let add = Command::AdminTokenAdd { hash: "t".to_owned(), name: String::new(), rights };
        state.apply(Stamped { unix_ms: 1_000, by: Some(Author::User(anna)), command: add });
        let Some(grant) = state.grant_of(&state.admin_tokens["t"], 2_000) else { return Ok(()) };
        let (token, as_asked, owner) = (Caller::Token(grant), Caller::Token(asked), person(grants));
        let of_labels = LABELS.map(|label| Scope::Label(label.to_owned()));
        let of_vms = [1, 2, 3].map(|number| Scope::Vm(vm_id(number)));
        for on in of_labels.iter().chain(&of_vms).chain([&Scope::Pool]) {
            for action in ACTIONS {
                let may_do = |caller: &Caller| may(caller, action, state.object(on)).is_ok();
                assert!(!may_do(&token) || (may_do(&owner) && may_do(&as_asked)), "{action:?} on {on:?}");
            }
        }
    }

    #[test]
    fn nobody_gets_rights_on_a_vm_because_it_loses_labels(grants in grants(), before in labels(), kept in labels()) {
        let (caller, after) = (person(grants), &before & &kept);
        for action in ACTIONS {
            let may_do = |labels: &BTreeSet<String>| may(&caller, action, Object::Vm(vm_id(1), labels)).is_ok();
            assert!(may_do(&before) || !may_do(&after), "{action:?} with {after:?}");
        }
    }
}

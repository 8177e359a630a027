//! The commands, flags, routes and JSON fields of earlier releases still exist. `tests/compat` has them as they were.

use std::collections::BTreeSet;
use std::process::{Command, Stdio};

use ev_tests::programs;
use serde_json::Value;

const COMMANDS: [&str; 3] = [
    include_str!("../../compat/0.1/commands.txt"),
    include_str!("../../compat/68627d6/commands.txt"),
    include_str!("../../compat/cae0c16/commands.txt"),
];
const RELEASED_APIS: [&str; 2] =
    [include_str!("../../compat/68627d6/openapi.json"), include_str!("../../compat/cae0c16/openapi.json")];
/// A test of `ev-api` keeps this file equal to what the program serves.
const API: &str = include_str!("../../../crates/ev-api/openapi.json");

/// Whether the program knows these words. `--help` at their end keeps it from doing anything.
fn is_known(command: &str, flag: Option<&str>) -> bool {
    let mut words = command.split(' ');
    let mut program = Command::new(programs().join(words.next().unwrap()));
    let help = (command != "ev help").then_some("--help");
    let output = program.args(words).args(flag).args(help).stdin(Stdio::null()).output().unwrap();
    output.status.success() || String::from_utf8_lossy(&output.stderr).contains("a value is required")
}

#[test]
fn each_command_and_flag_of_the_releases_is_still_known() {
    assert!(!is_known("ev vm-nonsense", None) && !is_known("ev vm-list", Some("--nonsense")));
    let (mut tried, mut unknown) = (BTreeSet::new(), Vec::new());
    for (command, flags) in COMMANDS.iter().flat_map(|list| list.lines()).map(|line| line.split_once(':').unwrap()) {
        for flag in flags.split_whitespace().map(Some).chain([None]) {
            if tried.insert((command, flag)) && !is_known(command, flag) {
                unknown.push((command, flag));
            }
        }
    }
    assert_eq!(unknown, []);
    assert!(tried.len() > 300, "{}", tried.len());
}

/// Statements about an API, one for each route, parameter, field, type and value. The names of schemas play no part.
struct Facts<'a> {
    api: &'a Value,
    all: BTreeSet<String>,
    required: BTreeSet<String>,
    /// The facts of the release, if this is a later API.
    released: Option<&'a BTreeSet<String>>,
    /// The schemas that are being described, since one can contain itself.
    open: Vec<&'a str>,
}

impl<'a> Facts<'a> {
    fn of(api: &'a Value, released: Option<&'a BTreeSet<String>>) -> Self {
        let mut facts = Self { api, all: BTreeSet::new(), required: BTreeSet::new(), released, open: Vec::new() };
        for (path, methods) in members(&api["paths"]) {
            for (method, route) in members(methods) {
                let place = format!("{method} {path}");
                for parameter in items(&route["parameters"]) {
                    facts.add(&format!("{place} {} {}", parameter["in"], parameter["name"]), &parameter["schema"]);
                }
                let answers = members(&route["responses"]).map(|(status, answer)| (status.as_str(), answer));
                for (part, body) in answers.chain([("request", &route["requestBody"])]) {
                    for (kind, content) in members(&body["content"]) {
                        facts.add(&format!("{place} {part} {kind}"), &content["schema"]);
                    }
                }
                facts.all.insert(place);
            }
        }
        facts
    }

    fn add(&mut self, place: &str, schema: &'a Value) {
        // No program of the release sends a variant with a new tag.
        let fields = items(&schema["allOf"]).chain([schema]).flat_map(|part| members(&part["properties"]));
        let mut tags = fields.filter_map(|(name, field)| Some((name, field.get("const")?)));
        if self.released.is_some_and(|old| tags.any(|(name, tag)| !old.contains(&format!("{place}.{name} = {tag}")))) {
            return;
        }
        self.all.insert(place.to_owned());
        if let Some(name) = schema["$ref"].as_str().filter(|name| !self.open.contains(name)) {
            self.open.push(name);
            self.add(place, self.api.pointer(&name[1..]).unwrap());
            self.open.pop();
        }
        for key in ["type", "enum", "const"] {
            let values = items(&schema[key]).chain(Some(&schema[key]).filter(|one| one.is_string() || one.is_number()));
            self.all.extend(values.map(|value| format!("{place} {} {value}", if key == "type" { "is" } else { "=" })));
        }
        self.required.extend(items(&schema["required"]).map(|name| format!("{place}.{}", name.as_str().unwrap())));
        members(&schema["properties"]).for_each(|(name, field)| self.add(&format!("{place}.{name}"), field));
        ["oneOf", "anyOf", "allOf"].iter().flat_map(|key| items(&schema[key])).for_each(|one| self.add(place, one));
        for key in ["items", "additionalProperties"].into_iter().filter(|key| schema[key].is_object()) {
            self.add(&format!("{place}[]"), &schema[key]);
        }
    }
}

fn members(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

#[test]
fn each_route_and_json_field_of_the_release_still_exists_and_no_request_needs_more() {
    RELEASED_APIS.into_iter().for_each(compare_with);
}

fn compare_with(released: &str) {
    let [released, present]: [Value; 2] = [released, API].map(|text| serde_json::from_str(text).unwrap());
    let released = Facts::of(&released, None);
    let present = Facts::of(&present, Some(&released.all));
    assert!(released.all.len() > 3_000, "{}", released.all.len());
    assert_eq!(released.all.difference(&present.all).collect::<Vec<_>>(), [""; 0], "these are gone");
    let is_request = |field: &&String| field.contains(" request ");
    let optional = released.required.difference(&present.required).filter(|field| !is_request(field));
    assert_eq!(optional.collect::<Vec<_>>(), [""; 0], "these can be absent now");
    let is_in_old_object =
        |field: &&String| field.rsplit_once('.').is_some_and(|(object, _)| released.all.contains(object));
    let needed = present.required.difference(&released.required).filter(is_request).filter(is_in_old_object);
    assert_eq!(needed.collect::<Vec<_>>(), [""; 0], "these are needed now");
}

//! Writes the MIB: the description of all objects and notifications that management systems read.

use std::fmt::Write;

use crate::kinds::{self, Kind};
use crate::objects::{
    CONFORMANCE, EVENT, EVENT_FIELDS, NOTIFICATIONS, OBJECTS, Object, POOL, ROOT, Syntax, TABLES, Table,
};
use crate::send::TEXT_MAX;

/// When the MIB was changed last. Change it with the MIB.
const UPDATED: &str = "202612290000Z";

/// The whole text. `EVENKEEL-MIB.txt` of this crate is made of it.
#[must_use]
pub fn document() -> String {
    let mut text = head();
    for (number, object) in (1..).zip(POOL) {
        text += &scalar(object, &format!("evObjects {number}"), "read-only");
    }
    for (number, one) in (POOL.len() + 1..).zip(TABLES) {
        text += &table(one, number);
    }
    for (number, object) in (1..).zip(EVENT_FIELDS) {
        text += &scalar(object, &format!("evEvent {number}"), "accessible-for-notify");
    }
    for kind in kinds::all() {
        text += &notification(kind);
    }
    text + &conformance() + "END\n"
}

fn head() -> String {
    let root: Vec<String> = ROOT[6..].iter().map(u32::to_string).collect();
    format!(
        r#"EVENKEEL-MIB DEFINITIONS ::= BEGIN

IMPORTS
    MODULE-IDENTITY, OBJECT-TYPE, NOTIFICATION-TYPE, Counter64, Gauge32, enterprises FROM SNMPv2-SMI
    TEXTUAL-CONVENTION, DateAndTime, TruthValue FROM SNMPv2-TC
    MODULE-COMPLIANCE, OBJECT-GROUP, NOTIFICATION-GROUP FROM SNMPv2-CONF;

evenkeel MODULE-IDENTITY
    LAST-UPDATED "{UPDATED}"
    ORGANIZATION "Evenkeel"
    CONTACT-INFO "The person who gave you Evenkeel"
    DESCRIPTION "Fault tolerance for virtual machines: what a pool of hosts tells, and what it can be asked."
    REVISION "{UPDATED}"
    DESCRIPTION "The first."
    ::= {{ enterprises {} }}

EvText ::= TEXTUAL-CONVENTION
    DISPLAY-HINT "{TEXT_MAX}t"
    STATUS current
    DESCRIPTION "Text for people, in UTF-8. A longer one is cut."
    SYNTAX OCTET STRING (SIZE (0..{TEXT_MAX}))

evNotifications OBJECT IDENTIFIER ::= {{ evenkeel {NOTIFICATIONS} }}
evObjects OBJECT IDENTIFIER ::= {{ evenkeel {OBJECTS} }}
evEvent OBJECT IDENTIFIER ::= {{ evenkeel {EVENT} }}
evConformance OBJECT IDENTIFIER ::= {{ evenkeel {CONFORMANCE} }}

"#,
        root.join(" ")
    )
}

fn syntax(syntax: Syntax) -> String {
    match syntax {
        Syntax::Text => "EvText".to_owned(),
        Syntax::Amount => "Gauge32".to_owned(),
        Syntax::Number => "Counter64".to_owned(),
        Syntax::Time => "DateAndTime".to_owned(),
        Syntax::Truth => "TruthValue".to_owned(),
        Syntax::Choice(names) => {
            let values: Vec<String> = (1..).zip(names).map(|(value, name)| format!("{name}({value})")).collect();
            format!("INTEGER {{ {} }}", values.join(", "))
        }
    }
}

fn scalar(object: &Object, place: &str, access: &str) -> String {
    let Object { name, syntax: of, text } = object;
    let syntax = syntax(*of);
    format!(
        "ev{name} OBJECT-TYPE\n    SYNTAX {syntax}\n    MAX-ACCESS {access}\n    STATUS current\n    \
         DESCRIPTION \"{text}\"\n    ::= {{ {place} }}\n\n"
    )
}

fn table(table: &Table, number: usize) -> String {
    let Table { name, text, columns } = table;
    let index = columns.first().map_or("", |column| column.name);
    let mut out = format!(
        "ev{name}Table OBJECT-TYPE\n    SYNTAX SEQUENCE OF Ev{name}Entry\n    MAX-ACCESS not-accessible\n    \
         STATUS current\n    DESCRIPTION \"{text}\"\n    ::= {{ evObjects {number} }}\n\n\
         ev{name}Entry OBJECT-TYPE\n    SYNTAX Ev{name}Entry\n    MAX-ACCESS not-accessible\n    \
         STATUS current\n    DESCRIPTION \"A row.\"\n    INDEX {{ ev{index} }}\n    ::= {{ ev{name}Table 1 }}\n\n"
    );
    let plain = |of| match of {
        Syntax::Choice(_) => "INTEGER".to_owned(),
        other => syntax(other),
    };
    let members: Vec<String> =
        columns.iter().map(|column| format!("    ev{} {}", column.name, plain(column.syntax))).collect();
    let _ = write!(out, "Ev{name}Entry ::= SEQUENCE {{\n{}\n}}\n\n", members.join(",\n"));
    for (place, column) in (1..).zip(*columns) {
        out += &scalar(column, &format!("ev{name}Entry {place}"), "read-only");
    }
    out
}

fn notification(kind: Kind) -> String {
    let fields: Vec<String> = EVENT_FIELDS.iter().map(|field| format!("ev{}", field.name)).collect();
    let Kind { number, name, text } = kind;
    format!(
        "ev{name} NOTIFICATION-TYPE\n    OBJECTS {{ {} }}\n    STATUS current\n    DESCRIPTION \"{text}\"\n    \
         ::= {{ evNotifications {number} }}\n\n",
        fields.join(", ")
    )
}

fn conformance() -> String {
    let columns = TABLES.iter().flat_map(|table| table.columns);
    let objects = POOL.iter().chain(columns).chain(EVENT_FIELDS).map(|object| object.name);
    let list = |names: Vec<String>| names.join(",\n        ");
    format!(
        "evAllObjects OBJECT-GROUP\n    OBJECTS {{\n        {}\n    }}\n    STATUS current\n    \
         DESCRIPTION \"All objects.\"\n    ::= {{ evConformance 1 }}\n\n\
         evAllNotifications NOTIFICATION-GROUP\n    NOTIFICATIONS {{\n        {}\n    }}\n    STATUS current\n    \
         DESCRIPTION \"All notifications.\"\n    ::= {{ evConformance 2 }}\n\n\
         evCompliance MODULE-COMPLIANCE\n    STATUS current\n    DESCRIPTION \"A host of an Evenkeel pool.\"\n    \
         MODULE\n    MANDATORY-GROUPS {{ evAllObjects, evAllNotifications }}\n    ::= {{ evConformance 3 }}\n\n",
        list(objects.map(|name| format!("ev{name}")).collect()),
        list(kinds::all().map(|kind| format!("ev{}", kind.name)).collect()),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_in_the_repository_is_up_to_date() {
        let file = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/mib/EVENKEEL-MIB.txt")).unwrap();
        assert!(file == document(), "run: cargo run --package ev-snmp --example mib");
    }
}

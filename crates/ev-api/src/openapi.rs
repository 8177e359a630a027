//! The OpenAPI document, made from the table of routes and the types in it.
//!
//! `crates/ev-api/openapi.json` is this document. After a change of the API: `cargo run --package ev-api --example describe`.

mod plain;

use std::collections::BTreeSet;
use std::sync::LazyLock;

use ev_core::access::Action;
use schemars::JsonSchema;
use schemars::generate::{SchemaGenerator, SchemaSettings};
use serde_json::{Map, Value, json};

use crate::ApiError;
use crate::route::{Nothing, Route, Row, Verb};
use crate::routes::ALL;

/// Where types are described.
const DEFINITIONS: &str = "/components/schemas";
/// What a type's description is called where a request may leave out more than an answer does.
const ASKED: &str = "Request";

/// A route with the schemas of what it takes and answers.
pub struct Documented {
    pub row: Row,
    schemas: fn(&mut Schemas) -> OfRoute,
}

struct Schemas {
    /// Of requests: what has a default may be left out.
    asked: SchemaGenerator,
    /// Of answers: all fields are there.
    answered: SchemaGenerator,
}

/// Of the things that a route has.
struct OfRoute {
    query: Option<Value>,
    body: Option<Value>,
    answer: Option<Value>,
}

impl Documented {
    #[must_use]
    pub const fn of<R: Route>() -> Self
    where
        R::Query: JsonSchema,
        R::Body: JsonSchema,
        R::Answer: JsonSchema,
    {
        Self { row: R::ROW, schemas: schemas::<R> }
    }
}

fn schemas<R: Route>(schemas: &mut Schemas) -> OfRoute
where
    R::Query: JsonSchema,
    R::Body: JsonSchema,
    R::Answer: JsonSchema,
{
    OfRoute {
        // Inline, since each field is a parameter of its own.
        query: is_there::<R::Query>().then(|| R::Query::json_schema(&mut schemas.asked).into()),
        body: is_there::<R::Body>().then(|| schemas.asked.subschema_for::<R::Body>().into()),
        answer: is_there::<R::Answer>().then(|| schemas.answered.subschema_for::<R::Answer>().into()),
    }
}

fn is_there<T: JsonSchema>() -> bool {
    T::schema_id() != Nothing::schema_id()
}

/// Whether this is a request of the API. Hosts ask each other for more.
#[must_use]
pub fn is_of_api(row: &Row) -> bool {
    ALL.iter().any(|route| route.row.path == row.path && route.row.verb == row.verb)
}

/// The document, as `GET /v1/openapi.json` answers it.
#[must_use]
pub fn document() -> &'static Value {
    static DOCUMENT: LazyLock<Value> = LazyLock::new(make);
    &DOCUMENT
}

fn make() -> Value {
    let settings = SchemaSettings::draft2020_12().with(|settings| {
        settings.definitions_path = DEFINITIONS.into();
        settings.meta_schema = None;
    });
    let mut schemas =
        Schemas { asked: settings.clone().into_generator(), answered: settings.for_serialize().into_generator() };
    let error: Value = schemas.answered.subschema_for::<ApiError>().into();
    let mut routes: Vec<_> = ALL.iter().map(|route| (&route.row, (route.schemas)(&mut schemas))).collect();
    let mut asked = schemas.asked.take_definitions(true);
    let mut definitions = schemas.answered.take_definitions(true);
    let different = different(&asked, &definitions);
    let in_routes = routes.iter_mut().flat_map(|(_, schemas)| schemas.query.iter_mut().chain(&mut schemas.body));
    in_routes.chain(asked.values_mut()).for_each(|schema| rename(schema, &different));
    for (name, schema) in asked {
        let name = if different.contains(&name) { name + ASKED } else { name };
        definitions.insert(name, schema);
    }
    let mut paths = Map::new();
    for (row, schemas) in routes {
        let path = paths.entry(row.path).or_insert_with(|| json!({}));
        path[row.verb.method().as_str().to_ascii_lowercase()] = operation(row, schemas, &error);
    }
    let known = definitions.clone();
    definitions.values_mut().for_each(|schema| plain::rewrite(schema, &known));
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Evenkeel",
            "version": "1",
            "description": "Steers a pool. Any host of the pool takes requests. One that is not for it is answered with status 421 and the \
                            address of the host that it is for. Fields are added within version 1, and none is renamed.",
        },
        "paths": paths,
        "components": {
            "schemas": definitions,
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
        },
        "security": [{ "token": [] }],
    })
}

/// Types that a request may leave more out of than an answer does, and those that contain such a type.
fn different(asked: &Map<String, Value>, answered: &Map<String, Value>) -> BTreeSet<String> {
    let both = || asked.iter().filter_map(|(name, schema)| Some((name, schema, answered.get(name)?)));
    let mut different: BTreeSet<String> =
        both().filter(|(_, asked, answered)| asked != answered).map(|(name, ..)| name.clone()).collect();
    loop {
        let more: Vec<String> = both()
            .filter(|(name, schema, _)| !different.contains(*name) && refers_to(schema, &different))
            .map(|(name, ..)| name.clone())
            .collect();
        if more.is_empty() {
            return different;
        }
        different.extend(more);
    }
}

/// The name that a reference ends with.
fn referred(schema: &Map<String, Value>) -> Option<&str> {
    schema.get("$ref")?.as_str()?.rsplit('/').next()
}

fn refers_to(schema: &Value, names: &BTreeSet<String>) -> bool {
    match schema {
        Value::Object(fields) => {
            referred(fields).is_some_and(|name| names.contains(name))
                || fields.values().any(|field| refers_to(field, names))
        }
        Value::Array(items) => items.iter().any(|item| refers_to(item, names)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => false,
    }
}

/// Lets references to these types end with [`ASKED`].
fn rename(schema: &mut Value, names: &BTreeSet<String>) {
    match schema {
        Value::Object(fields) => {
            if referred(fields).is_some_and(|name| names.contains(name))
                && let Some(Value::String(reference)) = fields.get_mut("$ref")
            {
                reference.push_str(ASKED);
            }
            fields.values_mut().for_each(|field| rename(field, names));
        }
        Value::Array(items) => items.iter_mut().for_each(|item| rename(item, names)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

fn operation(row: &Row, schemas: OfRoute, error: &Value) -> Value {
    let bytes = json!({ "type": "string", "format": "binary" });
    let mut operation = json!({
        "operationId": row.name,
        "summary": row.summary.trim(),
        "x-action": row.action,
        "responses": {
            "default": { "description": "It was not done.", "content": { "application/json": { "schema": error } } },
        },
    });
    let (status, answer) = match (row.verb, schemas.answer) {
        (Verb::Connect, _) => ("101", json!({ "description": "The connection is a byte stream from here on." })),
        (Verb::Download, _) => {
            let description = "The file. With a header `Range`, the answer can be that part of it, with status 206.";
            (
                "200",
                json!({ "description": description, "content": { "application/octet-stream": { "schema": bytes } } }),
            )
        }
        (Verb::Follow, Some(schema)) => {
            let description = "A line of JSON for each piece of news, until the connection ends.";
            ("200", json!({ "description": description, "content": { "application/x-ndjson": { "schema": schema } } }))
        }
        (Verb::Text, Some(schema)) => {
            ("200", json!({ "description": "Done.", "content": { "text/plain": { "schema": schema } } }))
        }
        (_, Some(schema)) => {
            let schema = if schema == true { json!({ "type": "object" }) } else { schema };
            ("200", json!({ "description": "Done.", "content": { "application/json": { "schema": schema } } }))
        }
        (_, None) => ("200", json!({ "description": "Done." })),
    };
    operation["responses"][status] = answer;
    let parameters = parameters(row, schemas.query);
    if !parameters.is_empty() {
        operation["parameters"] = parameters.into();
    }
    if row.verb == Verb::Upload {
        operation["requestBody"] =
            json!({ "required": true, "content": { "application/octet-stream": { "schema": bytes } } });
    } else if let Some(schema) = schemas.body {
        operation["requestBody"] = json!({ "required": true, "content": { "application/json": { "schema": schema } } });
    }
    if row.action == Action::Open {
        operation["security"] = json!([]);
    }
    operation
}

fn parameters(row: &Row, query: Option<Value>) -> Vec<Value> {
    let key =
        row.key().map(|key| json!({ "name": key, "in": "path", "required": true, "schema": { "type": "string" } }));
    let query = query.unwrap_or_default();
    let required = |name: &str| query["required"].as_array().is_some_and(|names| names.iter().any(|one| one == name));
    let fields = query["properties"].as_object().into_iter().flatten();
    let fields = fields
        .map(|(name, schema)| json!({ "name": name, "in": "query", "required": required(name), "schema": schema }));
    key.into_iter().chain(fields).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_in_the_repository_is_this_document() {
        let file: Value = serde_json::from_str(include_str!("../openapi.json")).unwrap();
        assert!(file == *document(), "run this: cargo run --package ev-api --example describe");
    }

    #[test]
    fn each_reference_leads_to_a_type() {
        fn check(value: &Value) {
            match value {
                Value::Object(fields) => {
                    if let Some(reference) = fields.get("$ref").and_then(Value::as_str) {
                        let found = document().pointer(reference.trim_start_matches('#'));
                        assert!(found.is_some(), "{reference}");
                    }
                    fields.values().for_each(check);
                }
                Value::Array(items) => items.iter().for_each(check),
                _ => {}
            }
        }
        check(document());
    }

    #[test]
    fn a_receiver_has_the_name_of_its_way_and_the_fields_of_that_way() {
        let mail = &document()["components"]["schemas"]["ReceiverView"]["oneOf"][0];
        assert!(["server", "name"].iter().all(|field| mail["properties"][field].is_object()), "{mail}");
        assert_eq!(mail["properties"]["way"]["const"], "mail");
    }

    #[test]
    fn what_an_answer_always_has_may_be_left_out_of_a_request() {
        let required = |name: &str| document()["components"]["schemas"][name]["required"].as_array().map(Vec::len);
        assert_eq!((required("SettingsView"), required("SettingsViewRequest")), (Some(7), None));
    }
}

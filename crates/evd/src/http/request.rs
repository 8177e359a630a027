//! Reads requests. One that can't be read is refused with the field, the reason, and what is allowed there.

use std::any::TypeId;
use std::time::Duration;

use axum::body::{Bytes, to_bytes};
use axum::extract::Request;
use ev_api::openapi::is_of_api;
use ev_api::route::{Nothing, Route, Row};
use ev_api::{ApiError, ErrorCode, allowed};
use serde::Deserializer;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use serde_path_to_error::Segment;

use crate::errors::refuse;

/// Largest JSON body. Uploads are streams and have no limit but the disk.
const BODY_BYTES_MAX: usize = 1 << 20;
/// A request with more words in another letter case is refused.
const FOLDED_MAX: usize = 16;
/// Longest time from a request's head to the end of its JSON body.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// Whether the requests of this route have a body of JSON.
pub fn takes_json<R: Route>() -> bool {
    TypeId::of::<R::Body>() != TypeId::of::<Nothing>()
}

/// A request that has arrived, before it is read as its route's type.
pub struct Asked {
    key: String,
    query: String,
    body: Value,
}

impl Asked {
    /// All but the body, which is a stream or is ignored.
    pub fn head(key: String, request: &Request) -> Self {
        Self { key, query: request.uri().query().unwrap_or_default().to_owned(), body: json!({}) }
    }

    /// A whole request.
    pub async fn receive(key: String, request: Request, takes_json: bool) -> Result<Self, ApiError> {
        let head = Self::head(key, &request);
        if !takes_json {
            return Ok(head);
        }
        let not_json =
            |error| ApiError::new(ErrorCode::Invalid, format!("the body of the request is not JSON: {error}"));
        Ok(Self { body: serde_json::from_slice(&body(request).await?).map_err(not_json)?, ..head })
    }

    pub fn read<R: Route>(self) -> Result<R, ApiError> {
        Ok(R::of(self.key.trim().to_owned(), read_query(&R::ROW, &self.query)?, read_body(&R::ROW, &self.body)?))
    }
}

fn read_body<T: DeserializeOwned>(row: &Row, body: &Value) -> Result<T, ApiError> {
    let mut body = body.clone();
    if let Some(Value::String(name)) = body.get_mut("name").filter(|_| is_of_api(row)) {
        *name = name.trim().to_owned();
    }
    let mut folded = 0;
    loop {
        let outcome = read(&body, &|field| is_said(row, &body, field));
        match outcome {
            Err(wrong) if folded < FOLDED_MAX && fold(&mut body, &wrong.field) => folded += 1,
            outcome => return outcome.map_err(|wrong| wrong.in_words(row, allowed_in_body)),
        }
    }
}

/// Puts a word that was not understood into small letters, without outer spaces. Returns whether that has changed it.
fn fold(body: &mut Value, field: &[String]) -> bool {
    let Some(Value::String(word)) = body.pointer_mut(&format!("/{}", field.join("/"))) else { return false };
    let folded = word.trim().to_ascii_lowercase();
    std::mem::replace(word, folded) != *word
}

/// Clients of a newer version leave new fields empty, unless they need them. Hosts of a newer version always send theirs.
fn is_said(row: &Row, body: &Value, field: &[String]) -> bool {
    let value = field.iter().try_fold(body, |value, part| match part.parse::<usize>() {
        Ok(place) => value.get(place),
        Err(_) => value.get(part),
    });
    is_of_api(row) && value.is_none_or(|value| !value.is_null())
}

fn allowed_in_body(row: &Row, field: &[String]) -> Option<String> {
    allowed::in_body(row, &field.iter().map(String::as_str).collect::<Vec<_>>())
}

/// The body of a request that is no upload.
///
/// # Errors
/// It is too long, or does not arrive in time.
pub async fn body(request: Request) -> Result<Bytes, ApiError> {
    let Ok(body) = tokio::time::timeout(BODY_TIMEOUT, to_bytes(request.into_body(), BODY_BYTES_MAX)).await else {
        let message = format!("the request did not arrive within {} s", BODY_TIMEOUT.as_secs());
        return refuse(ErrorCode::TimedOut, message, "check the network and try again");
    };
    body.map_err(|error| {
        ApiError::new(ErrorCode::Invalid, format!("the request can't be read: {error}"))
            .hint(format!("it may have at most {BODY_BYTES_MAX} bytes"))
    })
}

fn read_query<T: DeserializeOwned>(row: &Row, text: &str) -> Result<T, ApiError> {
    let source = serde_urlencoded::Deserializer::new(form_urlencoded::parse(text.as_bytes()));
    read(source, &|_| is_of_api(row)).map_err(|wrong| wrong.in_words(row, allowed_in_query))
}

fn allowed_in_query(row: &Row, field: &[String]) -> Option<String> {
    match field {
        [name, ..] => allowed::in_query(row, name),
        [] => Some(match allowed::query(row).as_slice() {
            [] => "a path without parameters".to_owned(),
            names => format!("a path with these parameters: {}", names.join(", ")),
        }),
    }
}

/// A part of a request that can't be read.
struct Wrong {
    /// Names of fields and places in lists, from the outside in.
    field: Vec<String>,
    why: Why,
}

enum Why {
    Unknown,
    Missing,
    /// What the library says.
    Bad(String),
}

/// Reads a value. An unknown field is refused if it `counts`: otherwise it would be ignored, and nobody would notice.
fn read<'de, T: DeserializeOwned, D: Deserializer<'de>>(
    source: D,
    counts: &dyn Fn(&[String]) -> bool,
) -> Result<T, Wrong> {
    let mut unknown = None;
    let mut track = serde_path_to_error::Track::new();
    let tracked = serde_path_to_error::Deserializer::new(source, &mut track);
    // With a closure's own type, the readers of all fields would be compiled again for each `T`.
    let note: &mut dyn FnMut(serde_ignored::Path<'_>) = &mut |path| note_unknown(&mut unknown, &path, counts);
    match serde_ignored::deserialize(tracked, note) {
        Ok(value) => unknown.map_or(Ok(value), Err),
        Err(error) => Err(unreadable(&track.path(), error.to_string())),
    }
}

/// Keeps the first unknown field that `counts`.
fn note_unknown(first: &mut Option<Wrong>, path: &serde_ignored::Path<'_>, counts: &dyn Fn(&[String]) -> bool) {
    let path = path.to_string();
    let field: Vec<String> = path.split('.').filter(|part| !matches!(*part, "" | "?")).map(str::to_owned).collect();
    if first.is_none() && counts(&field) {
        *first = Some(Wrong { field, why: Why::Unknown });
    }
}

/// `text` is what the library says about the value at `path`.
fn unreadable(path: &serde_path_to_error::Path, text: String) -> Wrong {
    let mut field = segments(path);
    let why = match text.strip_prefix("missing field `").and_then(|rest| rest.split('`').next()) {
        Some(name) => {
            field.push(name.to_owned());
            Why::Missing
        }
        None => Why::Bad(text),
    };
    Wrong { field, why }
}

fn segments(path: &serde_path_to_error::Path) -> Vec<String> {
    path.iter()
        .filter_map(|segment| match segment {
            Segment::Seq { index } => Some(index.to_string()),
            Segment::Map { key } => Some(key.clone()),
            Segment::Enum { variant } => Some(variant.clone()),
            Segment::Unknown => None,
        })
        .collect()
}

/// As programs write it: `disks[0].size_bytes`.
fn name(field: &[String]) -> String {
    let mut name = String::new();
    for part in field {
        match part.parse::<usize>() {
            Ok(place) => name.push_str(&format!("[{place}]")),
            Err(_) if name.is_empty() => name.push_str(part),
            Err(_) => name.push_str(&format!(".{part}")),
        }
    }
    name
}

impl Wrong {
    /// `allowed` describes what a field may be.
    fn in_words(self, row: &Row, allowed: fn(&Row, &[String]) -> Option<String>) -> ApiError {
        let Self { field, why } = self;
        let name = name(&field);
        let (message, described) = match &why {
            Why::Unknown => (format!("there is no field {name} in this request"), field.split_last().map(|(_, of)| of)),
            Why::Missing => (format!("the field {name} is missing"), Some(field.as_slice())),
            Why::Bad(text) if name.is_empty() => (format!("the request is not understood: {text}"), Some(&*field)),
            Why::Bad(text) => (format!("the field {name} is not understood: {text}"), Some(&*field)),
        };
        let mut error = ApiError::new(ErrorCode::Invalid, message);
        if let Some(what) = described.and_then(|field| allowed(row, field)) {
            error = error.hint(format!("it must be {what}"));
        }
        if name.is_empty() { error } else { error.field(name) }
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use ev_api::routes::{ChangePower, CreateVm, ListEvents};

    use super::*;

    async fn whole<R: Route>(key: String, request: Request) -> Result<R, ApiError> {
        Asked::receive(key, request, takes_json::<R>()).await?.read()
    }
    use crate::between_hosts::CompareDisksHere;

    async fn refusal<R: Route>(query: &str, body: &str) -> ApiError {
        let request = Request::builder().uri(format!("/{query}")).body(Body::from(body.to_owned())).unwrap();
        whole::<R>(String::new(), request).await.err().expect("it is refused")
    }

    #[tokio::test]
    async fn a_bad_request_is_told_the_field_the_reason_and_what_is_allowed() {
        let vm = |part: &str| {
            format!(
                r#"{{"name":"a","vcpus":1,"memory_mib":64,"uefi":false,"boot":{{"from":"disk"}},"nics":[],{part}}}"#
            )
        };
        for (body, field, reason, allowed) in [
            (vm(r#""disks":[{"size_bytes":-1}]"#), "disks[0].size_bytes", "invalid value", "a whole number, 0 or more"),
            (vm(r#""disks":[{}]"#), "disks[0].size_bytes", "is missing", "a whole number, 0 or more"),
            (vm(r#""disks":[],"hots":"beta""#), "hots", "there is no field hots", "name"),
            (vm(r#""disks":[{"size_bytes":1,"colour":"red"}]"#), "disks[0].colour", "there is no field", "size_bytes"),
            (vm(r#""disks":[],"start_order":"first""#), "start_order", "invalid type", "a whole number"),
        ] {
            let error = refusal::<CreateVm>("", &body).await;
            assert_eq!((error.error, error.field.as_deref()), (ErrorCode::Invalid, Some(field)), "{error:?}");
            assert!(error.message.contains(reason), "{error:?}");
            assert!(error.hint.as_ref().is_some_and(|hint| hint.contains(allowed)), "{error:?}");
        }
        let error = refusal::<ChangePower>("", r#"{"desired":"explode"}"#).await;
        assert_eq!(error.hint.unwrap(), "it must be one of: running, shutdown, force-off, reboot, force-reboot");
        assert!(refusal::<ChangePower>("", "power on").await.message.contains("not JSON"));
        let error = refusal::<ListEvents>("?wait_s=long", "").await;
        assert_eq!(error.field.as_deref(), Some("wait_s"), "{error:?}");
        let error = refusal::<ListEvents>("?sinse=3", "").await;
        assert!(error.hint.as_ref().is_some_and(|hint| hint.contains("since, wait_s")), "{error:?}");
    }

    #[tokio::test]
    async fn new_fields_are_let_through_if_they_are_empty_or_come_from_a_host() {
        let body = r#"{"desired":"running","unheard_of":null}"#;
        let request = Request::builder().body(Body::from(body)).unwrap();
        assert!(whole::<ChangePower>("db01".to_owned(), request).await.is_ok());
        let body = r#"{"repair":false,"unheard_of":1}"#;
        let request = Request::builder().body(Body::from(body)).unwrap();
        assert!(whole::<CompareDisksHere>("db01".to_owned(), request).await.is_ok());
    }

    #[tokio::test]
    async fn a_word_may_have_capital_letters_and_outer_spaces() {
        let request = Request::builder().body(Body::from(r#"{"desired":" Force-Off"}"#)).unwrap();
        let read = whole::<ChangePower>(" db01 ".to_owned(), request).await.unwrap();
        assert_eq!(read.vm, "db01");
        assert_eq!(serde_json::to_value(read.change.desired).unwrap(), "force-off");
    }
}

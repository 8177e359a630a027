//! What a route of the API is, and the macro that tables of routes are written with.
//!
//! One row of a table makes one type: `ProtectVm { vm, how }` is a request that the client sends, that the server reads, and whose answer both
//! know. Who may make it, and which host answers, stand in the same row.

use ev_core::access::Action;
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// What a request does, in terms of HTTP.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verb {
    Get,
    Post,
    Put,
    Delete,
    /// `PUT` of a file, which is read as it comes.
    Upload,
    /// `GET` that becomes a byte stream in both directions.
    Connect,
    /// `GET` whose answer goes on: a line of JSON for each piece of news.
    Follow,
    /// `GET` whose answer is a text for other programs, not JSON.
    Text,
    /// `GET` whose answer is a file. A request can ask for a part of it.
    Download,
}

impl Verb {
    #[must_use]
    pub fn method(self) -> hyper::Method {
        match self {
            Self::Get | Self::Connect | Self::Follow | Self::Text | Self::Download => hyper::Method::GET,
            Self::Post => hyper::Method::POST,
            Self::Put | Self::Upload => hyper::Method::PUT,
            Self::Delete => hyper::Method::DELETE,
        }
    }
}

/// What a request is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum About {
    Pool,
    /// The VM that the path names.
    Vm,
    /// A list, of which each caller gets the part that he may see.
    Part,
}

/// Which host answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AnsweredBy {
    Master,
    /// Without a master that can be reached, the host that was asked: by what it knew last.
    MasterIfAny,
    /// The host that was asked.
    Asked,
}

/// One row of a table.
#[derive(Debug, Clone, Copy)]
pub struct Row {
    pub name: &'static str,
    /// In one or two sentences.
    pub summary: &'static str,
    pub verb: Verb,
    pub path: &'static str,
    pub action: Action,
    pub about: About,
    pub by: AnsweredBy,
}

impl Row {
    /// Start and end of the path's parameter, braces included.
    fn parameter(&self) -> Option<(usize, usize)> {
        Some((self.path.find('{')?, self.path.find('}')? + 1))
    }

    /// The name of the path's parameter.
    #[must_use]
    pub fn key(&self) -> Option<&'static str> {
        let (start, end) = self.parameter()?;
        self.path.get(start + 1..end - 1)
    }

    /// The path for one object.
    #[must_use]
    pub fn path_of(&self, key: &str) -> String {
        match self.parameter() {
            Some((start, end)) => {
                format!("{}{}{}", &self.path[..start], crate::client::escape(key), &self.path[end..])
            }
            None => self.path.to_owned(),
        }
    }
}

/// A request.
pub trait Route: Sized + Send + 'static {
    const ROW: Row;
    type Query: Serialize + DeserializeOwned + Send + 'static;
    type Body: Serialize + DeserializeOwned + Send + 'static;
    type Answer: Serialize + DeserializeOwned + Send + 'static;

    /// `key` is the path's parameter; empty without one.
    fn of(key: String, query: Self::Query, body: Self::Body) -> Self;
    /// The opposite of [`Self::of`].
    fn parts(self) -> (String, Self::Query, Self::Body);
}

/// No query, no body, or no answer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Nothing {}

/// Makes a table of routes. A row reads
///
/// ```text
/// /// What it does.
/// Name: Verb "/path/{key}" [key] {query: Query} (body: Body) -> Answer, Action, About, AnsweredBy;
/// ```
///
/// where `[key]`, `{query: Query}` and `(body: Body)` stand only if there are any. With `documented` before the rows, the table gets a constant `ALL`
/// for the OpenAPI file; then all types need schemas.
#[macro_export]
macro_rules! routes {
    (documented $(
        $(#[doc = $summary:literal])+
        $name:ident: $verb:ident $path:literal $([$key:ident])? $({$($query:tt)+})? $(($($body:tt)+))? -> $answer:ty, $($rest:ident),+;
    )+) => {
        $crate::routes! { $(
            $(#[doc = $summary])+
            $name: $verb $path $([$key])? $({$($query)+})? $(($($body)+))? -> $answer, $($rest),+;
        )+ }

        /// All routes of this table.
        pub const ALL: &[$crate::openapi::Documented] = &[$($crate::openapi::Documented::of::<$name>()),+];
    };
    ($(
        $(#[doc = $summary:literal])+
        $name:ident: $verb:ident $path:literal $([$key:ident])? $({$query:ident: $Query:ty})? $(($body:ident: $Body:ty))? -> $answer:ty,
            $action:ident, $about:ident, $by:ident;
    )+) => { $(
        $(#[doc = $summary])+
        pub struct $name {
            $(pub $key: String,)?
            $(pub $query: $Query,)?
            $(pub $body: $Body,)?
        }

        impl $crate::route::Route for $name {
            const ROW: $crate::route::Row = $crate::route::Row {
                name: stringify!($name),
                summary: concat!($($summary),+),
                verb: $crate::route::Verb::$verb,
                path: $path,
                action: ::ev_core::access::Action::$action,
                about: $crate::route::About::$about,
                by: $crate::route::AnsweredBy::$by,
            };
            type Query = $crate::given!(($($Query)?) $crate::route::Nothing);
            type Body = $crate::given!(($($Body)?) $crate::route::Nothing);
            type Answer = $answer;

            fn of(key: String, query: Self::Query, body: Self::Body) -> Self {
                let _ = (&key, &query, &body);
                Self { $($key: key,)? $($query: query,)? $($body: body,)? }
            }

            fn parts(self) -> (String, Self::Query, Self::Body) {
                let Self { $($key,)? $($query,)? $($body,)? } = self;
                (
                    $crate::given!(($($key)?) String::new()),
                    $crate::given!(($($query)?) $crate::route::Nothing {}),
                    $crate::given!(($($body)?) $crate::route::Nothing {}),
                )
            }
        }
    )+ };
}

/// What stands in the parentheses, or else what follows them.
#[doc(hidden)]
#[macro_export]
macro_rules! given {
    (() $($otherwise:tt)+) => { $($otherwise)+ };
    (($($given:tt)+) $($otherwise:tt)+) => { $($given)+ };
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::routes::{ListVms, ProtectVm};
    use crate::vm::Protect;

    #[test]
    fn a_request_has_the_path_of_its_object() {
        assert_eq!(ProtectVm::ROW.path_of("a b/c"), "/v1/vms/a%20b%2Fc/protection");
        assert_eq!(ProtectVm::ROW.key(), Some("vm"));
        assert_eq!(ListVms::ROW.path_of(""), "/v1/vms");
        let how = Protect { level: 2, host: None, overwrite: Vec::new() };
        let (key, Nothing {}, body) = ProtectVm { vm: "db01".to_owned(), how: how.clone() }.parts();
        assert_eq!((key.as_str(), body), ("db01", how));
    }
}

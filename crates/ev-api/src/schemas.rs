//! Describes the types of jiff 1 in the API's description. schemars knows only those of jiff 0.2.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

macro_rules! formatted_text {
    ($name:ident, $format:literal) => {
        pub(crate) enum $name {}

        impl JsonSchema for $name {
            fn inline_schema() -> bool {
                true
            }

            fn schema_name() -> Cow<'static, str> {
                stringify!($name).into()
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                json_schema!({ "type": "string", "format": $format })
            }
        }
    };
}

formatted_text!(Date, "date");
formatted_text!(Timestamp, "date-time");

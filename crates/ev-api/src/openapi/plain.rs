//! Rewrites schemas into equal ones that common generators of clients understand.

use serde_json::{Map, Value, json};

type Fields = Map<String, Value>;

pub(super) fn rewrite(schema: &mut Value, definitions: &Fields) {
    match schema {
        Value::Object(fields) => {
            // Generators ignore fields that stand beside a reference.
            if let Some(name) = super::referred(fields).filter(|_| fields.contains_key("properties")).map(str::to_owned)
            {
                fields.remove("$ref");
                merge(fields, &definitions[&name]);
            }
            fields.values_mut().for_each(|field| rewrite(field, definitions));
            if let Some(Value::Array(forms)) = fields.remove("oneOf") {
                rewrite_choice(fields, forms);
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|item| rewrite(item, definitions)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Adds the fields of another object.
fn merge(object: &mut Fields, other: &Value) {
    if let Some(Value::Object(own)) = object.get_mut("properties") {
        own.extend(other["properties"].as_object().cloned().unwrap_or_default());
    }
    if let Value::Array(own) = object.entry("required").or_insert(json!([])) {
        own.extend(other["required"].as_array().cloned().unwrap_or_default());
    }
}

/// Words become one `enum`. Fields that all forms have move into each of them.
fn rewrite_choice(schema: &mut Fields, forms: Vec<Value>) {
    let (words, mut others): (Vec<_>, Vec<_>) = forms.into_iter().partition(|form| form["type"] == "string");
    let list: Vec<_> =
        words.iter().flat_map(|form| form["enum"].as_array().into_iter().flatten().chain(form.get("const"))).collect();
    let meanings = words
        .iter()
        .filter_map(|form| Some(format!("- `{}`: {}", form["const"].as_str()?, form["description"].as_str()?)));
    let lines: Vec<String> =
        schema.get("description").and_then(Value::as_str).map(str::to_owned).into_iter().chain(meanings).collect();
    schema.insert("description".to_owned(), lines.join("\n").into());
    if others.is_empty() {
        return schema.extend([("type".to_owned(), json!("string")), ("enum".to_owned(), json!(list))]);
    }
    schema.remove("type");
    let shared = json!({ "properties": schema.remove("properties"), "required": schema.remove("required") });
    others.iter_mut().filter_map(Value::as_object_mut).for_each(|form| merge(form, &shared));
    others.extend((!list.is_empty()).then(|| json!({ "type": "string", "enum": list })));
    schema.insert("oneOf".to_owned(), others.into());
}

//! Rewrites schemas into equivalent forms that the common generators of clients can read.

use schemars::Schema;
use serde_json::{Value, json};

/// Rewrites one schema, but not those inside it.
pub(super) fn rewrite(schema: &mut Schema) {
    // `{}` allows any value, as `true` does.
    if schema.as_bool() == Some(true) {
        schema.ensure_object();
    }
    bounded(schema);
    plain_enum(schema);
    whole_variants(schema);
    default_as_text(schema);
}

/// Moves a field's default into its description. openapi-typescript makes a field with a `default` required. Other
/// generators send the default, which in a PATCH overwrites the stored value.
fn default_as_text(schema: &mut Schema) {
    let Some(default) = schema
        .remove("default")
        .filter(|default| !default.is_null())
    else {
        return;
    };
    let description = schema
        .get("description")
        .and_then(Value::as_str)
        .unwrap_or_default();
    let description = format!("{description} Default: `{default}`.");
    schema.insert("description".into(), description.trim().into());
}

/// Adds an explicit maximum to unsigned integer formats, which not every tool knows.
fn bounded(schema: &mut Schema) {
    let max = match schema.get("format").and_then(Value::as_str) {
        Some("uint32") => u64::from(u32::MAX),
        Some("uint64") => u64::MAX,
        _ => return,
    };
    let schema = schema.ensure_object();
    schema.entry("maximum").or_insert_with(|| max.into());
}

/// Turns a choice of constant strings into an `enum`. Their descriptions move into that of the whole.
fn plain_enum(schema: &mut Schema) {
    let Some(Value::Array(variants)) = schema.get("oneOf") else {
        return;
    };
    let mut description = schema
        .get("description")
        .and_then(Value::as_str)
        .unwrap_or_default()
        .to_owned();
    let mut words = Vec::new();
    for variant in variants {
        let Some(word) = variant["const"].as_str() else {
            return;
        };
        words.push(word);
        if let Some(meaning) = variant["description"].as_str() {
            description += &format!(" `{word}`: {meaning}");
        }
    }
    *schema = schemars::json_schema!({"type": "string", "enum": words, "description": description.trim()});
}

/// Moves the properties beside a union into each of its variants. Generators read only one of the two.
fn whole_variants(schema: &mut Schema) {
    if schema.get("anyOf").is_none() {
        return;
    }
    let Some(Value::Object(properties)) = schema.remove("properties") else {
        return;
    };
    let required = schema.remove("required").unwrap_or_default();
    schema.remove("type");
    for variant in schema
        .get_mut("anyOf")
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten()
    {
        for (name, property) in &properties {
            variant["properties"][name] = property.clone();
        }
        let lists = [&required, &variant["required"]].map(Value::as_array);
        let names: Vec<_> = lists.into_iter().flatten().flatten().collect();
        variant["required"] = json!(names);
    }
}

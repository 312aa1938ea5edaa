//! Tables from JSON of any shape. Fields that a newer server adds are shown, too.
//!
//! An object becomes a table of names and values. An array of objects becomes a table with a column for each name.
//! Nested objects are flattened to dotted names. A list within a row becomes a separate table, whose rows name their
//! parent row. Deeper values are printed as compact JSON.

use super::{printable, table::Table};
use serde_json::{Map, Value};

/// Columns that identify a row. They come first, in this order.
const LEADING: [&str; 6] = [
    "severity",
    "node_id",
    "node_name",
    "clientid",
    "topic",
    "outcome",
];

/// The fields of a row or an object, flattened by one level.
type Fields = Vec<(String, Value)>;

/// Renders a whole response as text.
pub fn render(value: &Value) -> String {
    match value {
        Value::Object(object) => render_object(object),
        Value::Array(items) if items.is_empty() => "nothing\n".to_owned(),
        Value::Array(items) => render_rows("rows", items),
        other => printable(&cell(other)) + "\n",
    }
}

/// Simple values first, then each list of objects under its name.
fn render_object(object: &Map<String, Value>) -> String {
    let mut values = Table::new(["name", "value"]);
    let mut lists = String::new();
    for (name, value) in flat(object) {
        match list_of_objects(&value) {
            Some(items) => lists += &format!("\n{}:\n{}", name, render_rows(&name, items)),
            None if value.as_array().is_some_and(Vec::is_empty) => {
                values.row(vec![name, "none".to_owned()]);
            }
            None => values.row(vec![name, cell(&value)]),
        }
    }
    match values.is_empty() {
        true => lists.trim_start().to_owned(),
        false => values.render() + &lists,
    }
}

fn list_of_objects(value: &Value) -> Option<&[Value]> {
    let items = value.as_array()?;
    let is_list = !items.is_empty() && items.iter().all(Value::is_object);
    is_list.then_some(items)
}

/// Renders an array as a table, followed by one table for each field that holds lists of objects.
fn render_rows(name: &str, items: &[Value]) -> String {
    let mut items: Vec<Fields> = items
        .iter()
        .map(|item| match item {
            Value::Object(object) => flat(object),
            other => vec![("value".to_owned(), other.clone())],
        })
        .collect();
    let inner = take_lists(&mut items);
    let mut text = table(&items).render();
    for (inner_name, rows) in inner {
        text += &format!("\n{inner_name} of {name}:\n{}", table(&rows).render());
    }
    text
}

/// Extracts the lists of objects from the rows. Each extracted row begins with its parent's identifying field.
fn take_lists(items: &mut [Fields]) -> Vec<(String, Vec<Fields>)> {
    let mut lists: Vec<(String, Vec<Fields>)> = Vec::new();
    for fields in items {
        let owner = fields
            .iter()
            .filter(|(name, _)| LEADING.contains(&name.as_str()));
        let owner: Fields = owner.take(1).cloned().collect();
        for (name, value) in fields.extract_if(.., |(_, value)| list_of_objects(value).is_some()) {
            let objects = value.as_array().into_iter().flatten();
            let rows = objects.filter_map(Value::as_object);
            let rows = rows.map(|row| owner.iter().cloned().chain(flat(row)).collect::<Fields>());
            match lists.iter_mut().find(|(known, _)| *known == name) {
                Some((_, known)) => known.extend(rows),
                None => lists.push((name, rows.collect())),
            }
        }
    }
    lists
}

/// One column per field name: the identifying ones first, then the others in order of appearance.
fn table(items: &[Fields]) -> Table {
    let mut heading: Vec<String> = Vec::new();
    for (name, _) in items.iter().flatten() {
        if !heading.contains(name) {
            heading.push(name.clone());
        }
    }
    let place = |name: &String| LEADING.iter().position(|leading| leading == name);
    heading.sort_by_key(|name| place(name).unwrap_or(LEADING.len()));
    let mut table = Table::new(heading.clone());
    for item in items {
        let of_column = |name: &String| item.iter().find(|(own, _)| own == name);
        let cells = heading
            .iter()
            .map(|name| of_column(name).map_or_else(String::new, |(_, v)| cell(v)));
        table.row(cells.collect());
    }
    table
}

/// Flattens one level of nested objects: `{"a": {"b": 1}}` becomes `a.b`.
fn flat(object: &Map<String, Value>) -> Fields {
    let mut pairs = Vec::new();
    for (name, value) in object {
        match value {
            Value::Object(inner) => {
                let inner = inner.iter();
                pairs.extend(inner.map(|(key, value)| (format!("{name}.{key}"), value.clone())));
            }
            other => pairs.push((name.clone(), other.clone())),
        }
    }
    pairs
}

/// One value in a table.
pub fn cell(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(items)
            if items
                .iter()
                .all(|item| !item.is_object() && !item.is_array()) =>
        {
            items.iter().map(cell).collect::<Vec<_>>().join(", ")
        }
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_object_is_names_and_values_and_its_lists_are_tables() {
        let text = render(&json!({
            "leader": 2, "term": 7, "clock": {"skew_ms": 3},
            "nodes": [
                {"age": 5, "node_id": 1},
                {"age": 6, "node_id": 2, "links": [{"delay_ms": 4, "peer": 1}, {"delay_ms": 9, "peer": 3}]},
            ],
        }));
        let expected = "NAME           VALUE\n\
                        clock.skew_ms      3\n\
                        leader             2\n\
                        term               7\n\
                        \n\
                        nodes:\n\
                        NODE_ID  AGE\n\
                        \u{20}     1    5\n\
                        \u{20}     2    6\n\
                        \n\
                        links of nodes:\n\
                        NODE_ID  DELAY_MS  PEER\n\
                        \u{20}     2         4     1\n\
                        \u{20}     2         9     3\n";
        assert_eq!(text, expected);
    }

    #[test]
    fn an_array_is_a_table_with_all_names() {
        let text = render(&json!([{"a": 1}, {"b": ["x", "y"]}, {"a": null, "b": true}]));
        assert_eq!(text, "A  B\n1\n   x, y\n   true\n");
    }

    #[test]
    fn a_simple_value_is_a_line() {
        assert_eq!(render(&json!("ok")), "ok\n");
        assert_eq!(render(&json!(true)), "true\n");
        assert_eq!(render(&json!([])), "nothing\n");
        assert_eq!(
            render(&json!({"findings": []})),
            "NAME      VALUE\nfindings  none\n"
        );
    }
}

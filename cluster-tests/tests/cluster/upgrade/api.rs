//! Every endpoint, parameter, field, status and metric of the last release still exists.
//!
//! Schemas are compared by structure. Their names, descriptions and ranges may change.

use std::collections::BTreeSet;

use raftmq_cluster_tests::Cluster;
use serde_json::Value;

use super::reference::{all_still_there, with_beginnings};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_endpoint_parameter_field_and_metric_is_there() {
    // A single node has no metrics of links.
    let cluster = Cluster::start(3).await;
    cluster.links_up().await;
    let http = cluster.node(1).http();
    let document = http.json("/api/v1/openapi.json").await;
    all_still_there("api", &with_beginnings(operations(&document)));
    let metrics = http.get("/api/v1/metrics/prometheus").await.body;
    let types = metrics
        .lines()
        .filter_map(|line| line.strip_prefix("# TYPE "));
    let types = types.map(|line| line.split(' ').map(str::to_owned).collect());
    all_still_there("metrics", &with_beginnings(types));
}

fn operations(document: &Value) -> BTreeSet<Vec<String>> {
    let mut shape = Shape {
        document,
        paths: BTreeSet::new(),
    };
    for (path, item) in fields(&document["paths"]) {
        for (method, operation) in fields(item).filter(|(name, _)| *name != "parameters") {
            let own = vec![format!("{} {path}", method.to_uppercase())];
            let parameters = [&item["parameters"], &operation["parameters"]];
            for parameter in parameters.into_iter().filter_map(Value::as_array).flatten() {
                let place = ["in", "name"].map(|name| parameter[name].as_str().expect("text"));
                shape.add(&with(&own, &place.join(" ")), &parameter["schema"]);
            }
            for (kind, body) in fields(&operation["requestBody"]["content"]) {
                shape.add(&with(&own, &format!("body {kind}")), &body["schema"]);
            }
            for (status, response) in fields(&operation["responses"]) {
                let own = with(&own, status);
                shape.paths.insert(own.clone());
                for (kind, body) in fields(&response["content"]) {
                    let codes = &body["schema"]["properties"]["code"]["enum"];
                    match codes.as_array().filter(|_| !status.starts_with('2')) {
                        // All errors have the same fields, which are listed once.
                        Some(codes) => {
                            let codes = codes.iter().filter_map(Value::as_str);
                            shape.paths.extend(codes.map(|code| with(&own, code)));
                            let error = &body["schema"]["allOf"][0];
                            shape.add(&["error".to_owned()], error);
                        }
                        None => shape.add(&with(&own, kind), &body["schema"]),
                    }
                }
            }
        }
    }
    shape.paths
}

struct Shape<'a> {
    document: &'a Value,
    paths: BTreeSet<Vec<String>>,
}

impl Shape<'_> {
    /// Adds the structure of a schema below `at`: `[]` for a list, the type for a value, `= value` for a constant.
    fn add(&mut self, at: &[String], schema: &Value) {
        self.paths.insert(at.to_vec());
        if let Some(reference) = schema["$ref"].as_str() {
            let pointer = reference.trim_start_matches('#');
            let target = self.document.pointer(pointer);
            return self.add(at, target.unwrap_or_else(|| panic!("no {reference}")));
        }
        for choice in ["anyOf", "oneOf", "allOf"] {
            for schema in schema[choice].as_array().into_iter().flatten() {
                self.add(at, schema);
            }
        }
        let listed = schema["enum"].as_array().into_iter().flatten();
        let constants: Vec<_> = listed.chain(schema.get("const")).collect();
        if !constants.is_empty() {
            let constants = constants
                .into_iter()
                .map(|value| with(at, &format!("= {value}")));
            return self.paths.extend(constants);
        }
        for (name, schema) in fields(&schema["properties"]) {
            self.add(&with(at, name), schema);
        }
        if schema["additionalProperties"].is_object() {
            self.add(&with(at, "*"), &schema["additionalProperties"]);
        }
        if schema["items"].is_object() {
            self.add(&with(at, "[]"), &schema["items"]);
        }
        let types = match &schema["type"] {
            Value::Array(types) => types.iter().filter_map(Value::as_str).collect(),
            other => other.as_str().into_iter().collect::<Vec<_>>(),
        };
        for name in types
            .into_iter()
            .filter(|name| !["object", "array"].contains(name))
        {
            self.paths.insert(with(at, name));
        }
    }
}

fn with(path: &[String], step: &str) -> Vec<String> {
    [path, &[step.to_owned()]].concat()
}

fn fields(value: &Value) -> impl Iterator<Item = (&str, &Value)> {
    let fields = value.as_object().into_iter().flatten();
    fields.map(|(name, value)| (name.as_str(), value))
}

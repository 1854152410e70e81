//! The `OpenAPI` document. Handlers describe what is their own; this adds what all routes share.

use std::collections::HashMap;
use std::sync::OnceLock;

use axum::http::Method;
use serde_json::{Value, json};
use utoipa::openapi::OpenApi;

/// The statuses of errors.
const ERRORS: [(u16, &str); 9] = [
    (400, "A parameter or the body is wrong."),
    (401, "The login is missing or wrong."),
    (
        403,
        "The caller lacks a right, or the request comes from another site.",
    ),
    (404, "Something that the request names does not exist."),
    (409, "The state of the cluster forbids it."),
    (413, "The request is too large."),
    (415, "The body is not `application/json`."),
    (
        429,
        "The caller has its share of calls, tails or jobs. Try again.",
    ),
    (503, "The node or a leader does not serve. Try again."),
];

/// The document. It is completed at its first use, so that a start does not wait for that.
pub(crate) struct Document {
    described: OpenApi,
    completed: OnceLock<Completed>,
}

struct Completed {
    text: String,
    /// The names of the query parameters, by method and path.
    parameters: HashMap<String, Vec<String>>,
}

impl Document {
    pub(crate) fn new(described: OpenApi) -> Document {
        Document {
            described,
            completed: OnceLock::new(),
        }
    }

    pub(crate) fn text(&self) -> String {
        self.completed().text.clone()
    }

    /// The query parameters of a route.
    pub(crate) fn parameters(&self, method: &Method, path: &str) -> &[String] {
        let method = if method == Method::HEAD {
            &Method::GET
        } else {
            method
        };
        let found = self.completed().parameters.get(&format!("{method} {path}"));
        found.map_or(&[], Vec::as_slice)
    }

    fn completed(&self) -> &Completed {
        self.completed
            .get_or_init(|| complete(json!(self.described)))
    }
}

fn complete(mut document: Value) -> Completed {
    document["info"] = json!({
        "title": "StreamBus",
        "version": env!("CARGO_PKG_VERSION"),
        "description": "The REST API of a StreamBus cluster. Every node serves it, and each call acts as its caller.",
    });
    // A client certificate is no scheme here, because many generators refuse `mutualTLS`.
    document["security"] = json!([{}, { "basic": [] }, { "bearer": [] }]);
    document["components"]["securitySchemes"] = json!({
        "basic": { "type": "http", "scheme": "basic" },
        "bearer": { "type": "http", "scheme": "bearer" },
    });
    let text = json!({ "type": "string" });
    let error = json!({
        "type": "object",
        "required": ["code", "message"],
        "properties": { "code": text, "message": text },
    });
    document["components"]["schemas"]["Error"] =
        json!({ "type": "object", "required": ["error"], "properties": { "error": error } });
    for (status, description) in ERRORS {
        let schema = json!({ "schema": { "$ref": "#/components/schemas/Error" } });
        document["components"]["responses"][format!("Error{status}")] =
            json!({ "description": description, "content": { "application/json": schema } });
    }
    let mut parameters = HashMap::new();
    for (path, methods) in document["paths"].as_object_mut().into_iter().flatten() {
        for (method, operation) in methods.as_object_mut().into_iter().flatten() {
            let names = complete_operation(path, method != "get", operation);
            parameters.insert(format!("{} {path}", method.to_uppercase()), names);
        }
    }
    let text = document.to_string();
    Completed { text, parameters }
}

/// Returns the names of its query parameters.
fn complete_operation(path: &str, is_change: bool, operation: &mut Value) -> Vec<String> {
    let names = path
        .split('/')
        .filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let of_path = names.map(|name| {
        let schema = match name {
            "node" | "core" | "partition" => json!({ "type": "integer", "format": "int32" }),
            _ => json!({ "type": "string", "minLength": 1 }),
        };
        json!({ "name": name, "in": "path", "required": true, "schema": schema })
    });
    let mut all: Vec<Value> = of_path.collect();
    all.extend(
        operation["parameters"]
            .as_array()
            .into_iter()
            .flatten()
            .cloned(),
    );
    all.extend(is_change.then(|| {
        json!({
            "name": "dry_run", "in": "query", "schema": { "type": "boolean" },
            "description": "Check the request and the caller's rights, and change nothing.",
        })
    }));
    all.push(json!({
        "name": "int64", "in": "query", "schema": { "type": "string", "enum": ["number", "string"] },
        "description": "With `string`, offsets, lags and producer ids are strings, which JavaScript does not round.",
    }));
    let of_query = all.iter().filter(|one| one["in"] == "query");
    let of_query = of_query.filter_map(|one| one["name"].as_str().map(str::to_owned));
    let of_query = of_query.collect();
    operation["parameters"] = all.into();
    for (_, response) in operation["responses"].as_object_mut().into_iter().flatten() {
        if response["description"].as_str().is_none_or(str::is_empty) {
            response["description"] = "Success.".into();
        }
    }
    for (status, _) in ERRORS {
        let reference = format!("#/components/responses/Error{status}");
        operation["responses"][status.to_string()] = json!({ "$ref": reference });
    }
    of_query
}

//! The OpenAPI document: `openapi.json` beside this file has the short routes, and the calls are added from their
//! descriptors, with the comments of the `.proto` files.

use crate::connect::DESCRIPTORS;
use crate::respond::{self, JSON, JSON_LINES};
use prost_reflect::{FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, MethodDescriptor};
use serde_json::{Map, Value, json};
use std::sync::LazyLock;

pub(crate) fn document() -> &'static [u8] {
    static DOCUMENT: LazyLock<Vec<u8>> = LazyLock::new(|| respond::line(&build()));
    &DOCUMENT
}

fn build() -> Value {
    let mut document: Value = serde_json::from_str(include_str!("openapi.json")).expect("our own file");
    document["info"]["version"] = env!("CARGO_PKG_VERSION").into();
    for service in DESCRIPTORS.services() {
        let tag =
            json!({"name": service.name(), "description": comment(&service.parent_file(), service.path())});
        document["tags"].as_array_mut().expect("the file has tags").push(tag);
        for method in service.methods().filter(|method| !method.is_client_streaming()) {
            let operation = operation(&method, &mut document["components"]["schemas"]);
            document["paths"][format!("/{}/{}", service.full_name(), method.name())] =
                json!({"post": operation});
        }
    }
    document
}

fn operation(method: &MethodDescriptor, schemas: &mut Value) -> Value {
    let (input, output) = (message(&method.input(), schemas), message(&method.output(), schemas));
    let success = match method.is_server_streaming() {
        true => json!({
            "description": "A line for each response. A failure is a last line with the member `error`.",
            "content": {JSON_LINES: {"schema": {"type": "string"}, "x-itemSchema": output}},
        }),
        false => json!({"description": "The response.", "content": {JSON: {"schema": output}}}),
    };
    json!({
        "operationId": method.name(),
        "tags": [method.parent_service().name()],
        "description": comment(&method.parent_file(), method.path()),
        "requestBody": {"content": {JSON: {"schema": input}}},
        "responses": {"200": success, "default": {"$ref": "#/components/responses/Error"}},
    })
}

/// Adds a message and all that it contains to `schemas`, and returns the reference to it.
fn message(described: &MessageDescriptor, schemas: &mut Value) -> Value {
    let name = described.full_name();
    if name == "google.protobuf.Timestamp" {
        return json!({"type": "string", "format": "date-time"});
    }
    if schemas.get(name).is_none() {
        let description = comment(&described.parent_file(), described.path());
        schemas[name] = json!({"type": "object", "additionalProperties": false, "description": description});
        let properties =
            Map::from_iter(described.fields().map(|it| (it.json_name().to_owned(), field(&it, schemas))));
        schemas[name]["properties"] = properties.into();
    }
    json!({"$ref": format!("#/components/schemas/{name}")})
}

fn field(described: &FieldDescriptor, schemas: &mut Value) -> Value {
    let mut schema = match described.kind() {
        Kind::Message(entry) if described.is_map() => {
            json!({"type": "object", "additionalProperties": value(entry.map_entry_value_field().kind(), schemas)})
        }
        kind if described.is_list() => json!({"type": "array", "items": value(kind, schemas)}),
        kind => value(kind, schemas),
    };
    let mut description = comment(&described.parent_file(), described.path());
    if let Some(choice) = described.containing_oneof().filter(|choice| choice.fields().len() > 1) {
        let names = Vec::from_iter(choice.fields().map(|field| field.json_name().to_owned()));
        description += &format!("\n\nOnly one of {} may be set.", names.join(", "));
    }
    if !description.is_empty() {
        schema["description"] = description.trim().into();
    }
    schema
}

fn value(kind: Kind, schemas: &mut Value) -> Value {
    match kind {
        Kind::Message(described) => message(&described, schemas),
        Kind::Enum(described) => {
            json!({"type": "string", "enum": Vec::from_iter(described.values().map(|it| it.name().to_owned()))})
        }
        Kind::String => json!({"type": "string"}),
        Kind::Bytes => json!({"type": "string", "format": "byte", "contentEncoding": "base64"}),
        Kind::Bool => json!({"type": "boolean"}),
        Kind::Float | Kind::Double => {
            json!({"anyOf": [{"type": "number"}, {"enum": ["NaN", "Infinity", "-Infinity"]}]})
        }
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => json!({"type": "integer", "format": "int32"}),
        Kind::Uint32 | Kind::Fixed32 => json!({"type": "integer", "minimum": 0, "maximum": u32::MAX}),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 | Kind::Uint64 | Kind::Fixed64 => {
            json!({"type": "string", "format": "int64", "pattern": "^-?[0-9]{1,20}$"})
        }
    }
}

/// The comments above and beside a declaration.
fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let locations = file.file_descriptor_proto().source_code_info.iter().flat_map(|info| &info.location);
    let comments =
        locations.filter(|it| it.path == path).flat_map(|it| [it.leading_comments(), it.trailing_comments()]);
    Vec::from_iter(comments.flat_map(str::lines).map(|line| line.strip_prefix(' ').unwrap_or(line)))
        .join("\n")
}

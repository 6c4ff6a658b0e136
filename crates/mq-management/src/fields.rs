//! The fields of a JSON object, read as leniently as RabbitMQ reads them: its own forms and tools send numbers and flags as
//! strings.

use crate::tables::{is_empty, table_of};
use mq_amqp_wire::Table;
use mq_broker::api::{Error, invalid};
use serde_json::{Map, Value as Json};

/// An object. A field that is `null` counts as missing.
#[derive(Default)]
pub(crate) struct Fields(pub(crate) Map<String, Json>);

impl Fields {
    /// `field` names the object in errors.
    pub(crate) fn of(field: &'static str, json: Json) -> Result<Fields, Error> {
        match json {
            Json::Object(object) => Ok(Fields(object)),
            _ if is_empty(&json) => Ok(Fields::default()),
            _ => Err(invalid(field, "expected an object")),
        }
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Json> {
        self.0.get(name).filter(|json| !json.is_null())
    }

    /// Whether the field has anything in it.
    pub(crate) fn has_content(&self, name: &str) -> bool {
        self.get(name).is_some_and(|json| !is_empty(json))
    }

    pub(crate) fn text(&self, name: &'static str) -> Result<Option<&str>, Error> {
        self.get(name).map(|json| json.as_str().ok_or_else(|| invalid(name, "expected a string"))).transpose()
    }

    pub(crate) fn required_text(&self, name: &'static str) -> Result<&str, Error> {
        self.text(name)?.ok_or_else(|| invalid(name, "it is missing"))
    }

    /// A missing flag is false.
    pub(crate) fn flag(&self, name: &'static str) -> Result<bool, Error> {
        let Some(json) = self.get(name) else { return Ok(false) };
        match (json.as_bool(), json.as_str()) {
            (Some(flag), _) => Ok(flag),
            (_, Some("true")) => Ok(true),
            (_, Some("false" | "undefined")) => Ok(false),
            _ => Err(invalid(name, "expected true or false")),
        }
    }

    pub(crate) fn integer(&self, name: &'static str) -> Result<Option<i64>, Error> {
        let parse = |json: &Json| json.as_i64().or_else(|| json.as_str()?.parse().ok());
        self.get(name).map(|json| parse(json).ok_or_else(|| invalid(name, "expected an integer"))).transpose()
    }

    pub(crate) fn table(&self, name: &'static str) -> Result<Table, Error> {
        table_of(name, self.get(name).unwrap_or(&Json::Null))
    }

    pub(crate) fn object(&self, name: &'static str) -> Result<Fields, Error> {
        Fields::of(name, self.get(name).cloned().unwrap_or_default())
    }

    /// A list of strings. RabbitMQ 3.8 has one string with commas.
    pub(crate) fn tags(&self) -> Result<Vec<String>, Error> {
        let tags: Option<Vec<&str>> = match self.get("tags") {
            None => Some(Vec::new()),
            Some(Json::Array(tags)) => tags.iter().map(Json::as_str).collect(),
            Some(joined) => joined.as_str().map(|joined| joined.split(',').collect()),
        };
        let tags = tags.ok_or_else(|| invalid("tags", "expected a list of strings"))?;
        Ok(tags.into_iter().map(str::trim).filter(|tag| !tag.is_empty()).map(str::to_owned).collect())
    }
}

//! Durations and sizes with a unit. The broker reads them with mqctl's parser, so that the console needs none.

use crate::call::Call;
use crate::status::Answer;
use mq_broker::api::invalid;
use mq_notation::time::DurationError;
use mq_notation::units::{config_value, duration_ms, size_bytes};
use mq_proto::v1;
use mq_proto::v1::parse_quantity_request::Text;
use std::collections::BTreeMap;

pub(super) async fn parse_quantity(
    _: &Call,
    request: v1::ParseQuantityRequest,
) -> Answer<v1::ParseQuantityResponse> {
    let value = match request.text {
        Some(Text::Duration(text)) => duration_ms(&text).ok_or_else(|| invalid("duration", DurationError)),
        Some(Text::Size(text)) => {
            size_bytes(&text).ok_or_else(|| invalid("size", "expected a size such as 500, 10MB or 1.5GiB"))
        }
        None => Err(invalid("text", "set either duration or size")),
    };
    Ok(v1::ParseQuantityResponse { value: value? })
}

/// Converts the configs that have a unit to plain numbers, which is how they are stored and how Kafka's clients read them.
pub(super) fn remove_units(configs: &mut BTreeMap<String, String>) {
    for (key, value) in configs {
        *value = config_value(key, value);
    }
}

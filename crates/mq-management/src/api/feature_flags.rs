//! The routes of RabbitMQ's feature flags, which some frameworks read to decide whether the broker has what they need.
//!
//! A flag is listed if it names a feature that clients can use and that mq has. Flags for RabbitMQ's internals are omitted.

use super::call::Call;
use super::failure::{Failure, Outcome};
use super::listing;
use super::messages::Answer;
use serde_json::json;

/// The name and the description of each flag, sorted by name. All are always enabled.
const FLAGS: [(&str, &str); 5] = [
    ("implicit_default_bindings", "Every queue is bound to the default exchange by its name"),
    ("quorum_queue", "Queues of type `quorum`"),
    ("stream_filtering", "Consumers of a stream can filter its messages"),
    ("stream_queue", "Queues of type `stream`"),
    ("virtual_host_metadata", "A virtual host has a description, tags and a default queue type"),
];

pub(super) async fn list(call: &Call<'_>) -> Outcome {
    let rows = FLAGS.map(|(name, description)| {
        json!({
            "name": name,
            "desc": description,
            "doc_url": "",
            "state": "enabled",
            "stability": "required",
            "provided_by": "mq",
        })
    });
    listing::list(call, rows.into()).await
}

/// As in RabbitMQ, enabling a flag that is already enabled succeeds.
pub(super) fn enable(name: &str) -> Outcome {
    let names = FLAGS.map(|(name, _)| name);
    if !names.contains(&name) {
        let names = names.join(", ");
        return Err(Failure::new(400, format!("mq has no feature flag {name:?}; its flags are {names}")));
    }
    Ok(Answer::done())
}

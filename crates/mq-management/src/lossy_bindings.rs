//! Recognises a binding that a client has read as JSON and sends back.
//!
//! A binding's arguments are part of its identity, and JSON cannot express timestamps, decimals, raw bytes or the widths
//! of numbers. Taken literally, such a binding would be added a second time, and the copy would outlive the
//! application's unbind.

use crate::tables::{parse_table, table_text};
use bytes::Bytes;
use mq_amqp_wire::Table;
use mq_broker::amqp::stored;
use mq_broker::image::Binding;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The stored arguments of the bindings that JSON changes, by the binding as it comes back.
pub(crate) struct LossyBindings(BTreeMap<Binding, Bytes>);

impl LossyBindings {
    pub(crate) fn among<'a>(bindings: impl Iterator<Item = &'a Arc<Binding>>) -> LossyBindings {
        let mut lossy = BTreeMap::new();
        for binding in bindings.filter(|binding| !binding.arguments.is_empty()) {
            let Ok(returned) = parse_table("arguments", &table_text(&binding.arguments)) else { continue };
            let arguments = returned.to_bytes();
            if arguments != binding.arguments {
                let returned = Binding { arguments, ..Binding::clone(binding) };
                lossy.insert(returned, binding.arguments.clone());
            }
        }
        LossyBindings(lossy)
    }

    /// The exact arguments of the existing binding that has these fields in JSON.
    pub(crate) fn stored_arguments(
        &self,
        source: &str,
        key: &str,
        destination: &str,
        is_to_exchange: bool,
        arguments: &Table,
    ) -> Option<Table> {
        let returned = Binding {
            source: source.to_owned(),
            key: key.to_owned(),
            destination: destination.to_owned(),
            is_to_exchange,
            arguments: arguments.to_bytes(),
            charged_to: String::new(),
        };
        self.0.get(&returned).map(stored)
    }
}

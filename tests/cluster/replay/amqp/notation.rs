//! Translates between AMQP's methods and the JSON of a recording, which has pika's names.

use crate::replay::recording::{keys, number, optional_text, text};
use bytes::Bytes;
use mq_amqp_wire::{Method, Properties, Table, Value as Field};
use serde_json::{Value, json};

/// The method of a step. A flag that the step leaves out is false.
pub(super) fn method(name: &str, fields: &Value) -> Method {
    match name {
        "Channel.Open" => Method::ChannelOpen,
        "Channel.Close" => Method::ChannelClose {
            code: number(&fields["reply_code"]),
            text: text(&fields["reply_text"]),
            class: number(&fields["class_id"]),
            method: number(&fields["method_id"]),
        },
        "Confirm.Select" => Method::ConfirmSelect { no_wait: false },
        "Tx.Select" => Method::TxSelect,
        "Tx.Commit" => Method::TxCommit,
        "Tx.Rollback" => Method::TxRollback,
        _ if name.starts_with("Exchange.") => exchange_method(name, fields),
        _ if name.starts_with("Queue.") => queue_method(name, fields),
        _ => basic_method(name, fields),
    }
}

fn exchange_method(name: &str, fields: &Value) -> Method {
    let string = |key: &str| text(&fields[key]);
    let flag = |key: &str| fields[key] == true;
    let arguments = table(&fields["arguments"]);
    let no_wait = false;
    match name {
        "Exchange.Declare" => Method::ExchangeDeclare {
            exchange: string("exchange"),
            kind: string("type"),
            passive: flag("passive"),
            durable: flag("durable"),
            auto_delete: flag("auto_delete"),
            internal: flag("internal"),
            no_wait,
            arguments,
        },
        "Exchange.Delete" => {
            Method::ExchangeDelete { exchange: string("exchange"), if_unused: flag("if_unused"), no_wait }
        }
        "Exchange.Bind" => Method::ExchangeBind {
            destination: string("destination"),
            source: string("source"),
            routing_key: string("routing_key"),
            no_wait,
            arguments,
        },
        "Exchange.Unbind" => Method::ExchangeUnbind {
            destination: string("destination"),
            source: string("source"),
            routing_key: string("routing_key"),
            no_wait,
            arguments,
        },
        _ => panic!("the replay does not know {name}"),
    }
}

fn queue_method(name: &str, fields: &Value) -> Method {
    let string = |key: &str| text(&fields[key]);
    let flag = |key: &str| fields[key] == true;
    let queue = string("queue");
    let arguments = table(&fields["arguments"]);
    let no_wait = false;
    match name {
        "Queue.Declare" => Method::QueueDeclare {
            queue,
            passive: flag("passive"),
            durable: flag("durable"),
            exclusive: flag("exclusive"),
            auto_delete: flag("auto_delete"),
            no_wait,
            arguments,
        },
        "Queue.Delete" => {
            Method::QueueDelete { queue, if_unused: flag("if_unused"), if_empty: flag("if_empty"), no_wait }
        }
        "Queue.Purge" => Method::QueuePurge { queue, no_wait },
        "Queue.Bind" => Method::QueueBind {
            queue,
            exchange: string("exchange"),
            routing_key: string("routing_key"),
            no_wait,
            arguments,
        },
        "Queue.Unbind" => Method::QueueUnbind {
            queue,
            exchange: string("exchange"),
            routing_key: string("routing_key"),
            arguments,
        },
        _ => panic!("the replay does not know {name}"),
    }
}

fn basic_method(name: &str, fields: &Value) -> Method {
    let string = |key: &str| text(&fields[key]);
    let flag = |key: &str| fields[key] == true;
    let tag = || number(&fields["delivery_tag"]);
    match name {
        "Basic.Publish" => Method::BasicPublish {
            exchange: string("exchange"),
            routing_key: string("routing_key"),
            mandatory: flag("mandatory"),
            immediate: flag("immediate"),
        },
        "Basic.Get" => Method::BasicGet { queue: string("queue"), no_ack: flag("no_ack") },
        "Basic.Consume" => Method::BasicConsume {
            queue: string("queue"),
            consumer_tag: string("consumer_tag"),
            no_local: flag("no_local"),
            no_ack: flag("no_ack"),
            exclusive: flag("exclusive"),
            no_wait: false,
            arguments: table(&fields["arguments"]),
        },
        "Basic.Cancel" => Method::BasicCancel { consumer_tag: string("consumer_tag"), no_wait: false },
        "Basic.Qos" => Method::BasicQos {
            prefetch_size: 0,
            prefetch_count: number(&fields["prefetch_count"]),
            global: flag("global_qos"),
        },
        "Basic.Ack" => Method::BasicAck { delivery_tag: tag(), multiple: flag("multiple") },
        "Basic.Nack" => {
            Method::BasicNack { delivery_tag: tag(), multiple: flag("multiple"), requeue: flag("requeue") }
        }
        "Basic.Reject" => Method::BasicReject { delivery_tag: tag(), requeue: flag("requeue") },
        "Basic.Recover" => Method::BasicRecover { requeue: flag("requeue") },
        _ => panic!("the replay does not know {name}"),
    }
}

pub(super) fn properties(fields: &Value) -> Properties {
    let bytes = |key: &str| optional_text(&fields[key]).map(Bytes::from);
    Properties {
        content_type: bytes("content_type"),
        content_encoding: bytes("content_encoding"),
        headers: fields.get("headers").map(table),
        delivery_mode: fields.get("delivery_mode").map(number),
        priority: fields.get("priority").map(number),
        correlation_id: bytes("correlation_id"),
        reply_to: bytes("reply_to"),
        expiration: bytes("expiration"),
        message_id: bytes("message_id"),
        timestamp: fields.get("timestamp").map(number),
        kind: bytes("type"),
        user_id: bytes("user_id"),
        app_id: bytes("app_id"),
        cluster_id: bytes("cluster_id"),
    }
}

pub(super) fn table(object: &Value) -> Table {
    keys(object).iter().map(|key| (key.as_str(), field(&object[key]))).collect()
}

/// The value in the type that pika has sent to RabbitMQ.
fn field(value: &Value) -> Field {
    match value {
        Value::Null => Field::Void,
        Value::Bool(flag) => Field::Bool(*flag),
        Value::Number(_) => Field::I32(number(value)),
        Value::String(text) => text.as_str().into(),
        Value::Array(values) => Field::Array(values.iter().map(field).collect()),
        Value::Object(_) => Field::Table(table(value)),
    }
}

/// A reply as it is recorded: its name, with its count and its message if it has them.
pub(super) fn reply(method: &Method, message: Option<Value>) -> Value {
    // `queue.declare-ok` becomes `Queue.DeclareOk`.
    let mut name = String::new();
    for word in method.name().split_inclusive(['.', '-']) {
        name += &word[..1].to_uppercase();
        name += word[1..].trim_end_matches('-');
    }

    let mut fields = match method {
        Method::QueueDeclareOk { messages, .. }
        | Method::QueuePurgeOk { messages }
        | Method::QueueDeleteOk { messages }
        | Method::BasicGetOk { messages, .. } => json!({ "message_count": messages }),
        _ => return name.into(),
    };
    if let Some(message) = message {
        fields["message"] = message;
    }
    json!([name, fields])
}

/// A message as it is recorded: its body, and the properties that it has.
pub(super) fn message(properties: &Properties, body: &[u8]) -> Value {
    let string = |bytes: &Option<Bytes>| bytes.as_deref().map(show_text);
    let mut message = json!({
        "body": show_text(body),
        "content_type": string(&properties.content_type),
        "content_encoding": string(&properties.content_encoding),
        "headers": properties.headers.as_ref().map(show_table),
        "delivery_mode": properties.delivery_mode,
        "priority": properties.priority,
        "correlation_id": string(&properties.correlation_id),
        "reply_to": string(&properties.reply_to),
        "expiration": string(&properties.expiration),
        "message_id": string(&properties.message_id),
        "timestamp": properties.timestamp,
        "type": string(&properties.kind),
        "user_id": string(&properties.user_id),
        "app_id": string(&properties.app_id),
        "cluster_id": string(&properties.cluster_id),
    });
    message.as_object_mut().expect("a message is an object").retain(|_, value| !value.is_null());
    message
}

fn show_text(bytes: &[u8]) -> Value {
    String::from_utf8_lossy(bytes).into()
}

fn show_table(table: &Table) -> Value {
    let mut object = json!({});
    for (key, value) in &table.0 {
        object[key] = show_field(value);
    }
    object
}

fn show_field(field: &Field) -> Value {
    match field {
        Field::Void => Value::Null,
        Field::Bool(flag) => json!(flag),
        Field::Text(bytes) => show_text(bytes),
        Field::Timestamp(_) => json!("TIME"),
        Field::Array(fields) => fields.iter().map(show_field).collect(),
        Field::Table(table) => show_table(table),
        // Of the other types, a recording has only integers. The rest shows as a difference.
        _ => field.as_i64().map_or_else(|| format!("{field:?}").into(), Value::from),
    }
}

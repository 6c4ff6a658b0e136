//! All methods of AMQP 0-9-1 and RabbitMQ's extensions, as one table.
//!
//! A row has the class and the number, the name, and the fields in their order on the wire. `String` is a short string
//! and `Bytes` a long one. The types in square brackets are reserved fields, which are skipped and written as zeros.

use bytes::{BufMut, Bytes};

use crate::field::{DecodeError, Field, Reader, Writer};
use crate::table::Table;

macro_rules! methods {
    ($(
        $class:literal $number:literal $name:literal $variant:ident
        $([$before:ty])? $({ $($field:ident: $kind:ty),* } $([$($after:ty),*])?)?;
    )*) => {
        /// A method with its fields.
        #[derive(Clone, Debug, PartialEq)]
        #[allow(missing_docs, reason = "the fields are those of the specification")]
        pub enum Method {
            $(#[doc = concat!("`", $name, "`")] $variant $({ $($field: $kind),* })?,)*
        }

        impl Method {
            /// Every method, with empty fields.
            pub fn all() -> Vec<Method> {
                vec![$(Method::$variant { $($($field: <$kind>::default()),*)? }),*]
            }

            /// The class, and the number in it.
            pub fn id(&self) -> (u16, u16) {
                match self {
                    $(Method::$variant { .. } => ($class, $number),)*
                }
            }

            /// The name in the specification, such as `queue.declare`.
            pub fn name(&self) -> &'static str {
                match self {
                    $(Method::$variant { .. } => $name,)*
                }
            }

            pub(crate) fn read(bytes: Bytes) -> Result<Method, DecodeError> {
                let mut reader = Reader::new(bytes);
                let method = match (reader.read()?, reader.read()?) {
                    $(($class, $number) => {
                        $(reader.read::<$before>()?;)?
                        let method = Method::$variant { $($($field: reader.read()?),*)? };
                        $($($(reader.read::<$after>()?;)*)?)?
                        method
                    })*
                    (class, number) => return Err(DecodeError::UnknownMethod(class, number)),
                };
                reader.finish().map(|()| method)
            }

            pub(crate) fn write(&self, out: &mut impl BufMut) {
                let (class, number) = self.id();
                out.put_u16(class);
                out.put_u16(number);
                let mut writer = Writer::new(out);
                match self {
                    $(Method::$variant { $($($field),*)? } => {
                        $(<$before>::default().write(&mut writer);)?
                        $(
                            $($field.write(&mut writer);)*
                            $($(<$after>::default().write(&mut writer);)*)?
                        )?
                    })*
                }
                writer.out();
            }
        }
    };
}

methods! {
    10 10 "connection.start" ConnectionStart
        { major: u8, minor: u8, properties: Table, mechanisms: Bytes, locales: Bytes };
    10 11 "connection.start-ok" ConnectionStartOk
        { properties: Table, mechanism: String, response: Bytes, locale: String };
    10 20 "connection.secure" ConnectionSecure { challenge: Bytes };
    10 21 "connection.secure-ok" ConnectionSecureOk { response: Bytes };
    10 30 "connection.tune" ConnectionTune { channel_max: u16, frame_max: u32, heartbeat: u16 };
    10 31 "connection.tune-ok" ConnectionTuneOk { channel_max: u16, frame_max: u32, heartbeat: u16 };
    10 40 "connection.open" ConnectionOpen { virtual_host: String } [String, bool];
    10 41 "connection.open-ok" ConnectionOpenOk [String];
    10 50 "connection.close" ConnectionClose { code: u16, text: String, class: u16, method: u16 };
    10 51 "connection.close-ok" ConnectionCloseOk;
    10 60 "connection.blocked" ConnectionBlocked { reason: String };
    10 61 "connection.unblocked" ConnectionUnblocked;
    10 70 "connection.update-secret" ConnectionUpdateSecret { secret: Bytes, reason: String };
    10 71 "connection.update-secret-ok" ConnectionUpdateSecretOk;

    20 10 "channel.open" ChannelOpen [String];
    20 11 "channel.open-ok" ChannelOpenOk [Bytes];
    20 20 "channel.flow" ChannelFlow { active: bool };
    20 21 "channel.flow-ok" ChannelFlowOk { active: bool };
    20 40 "channel.close" ChannelClose { code: u16, text: String, class: u16, method: u16 };
    20 41 "channel.close-ok" ChannelCloseOk;

    30 10 "access.request" AccessRequest { realm: String, flags: u8 };
    30 11 "access.request-ok" AccessRequestOk { ticket: u16 };

    40 10 "exchange.declare" ExchangeDeclare [u16] {
        exchange: String, kind: String, passive: bool, durable: bool, auto_delete: bool, internal: bool,
        no_wait: bool, arguments: Table
    };
    40 11 "exchange.declare-ok" ExchangeDeclareOk;
    40 20 "exchange.delete" ExchangeDelete [u16] { exchange: String, if_unused: bool, no_wait: bool };
    40 21 "exchange.delete-ok" ExchangeDeleteOk;
    40 30 "exchange.bind" ExchangeBind [u16]
        { destination: String, source: String, routing_key: String, no_wait: bool, arguments: Table };
    40 31 "exchange.bind-ok" ExchangeBindOk;
    40 40 "exchange.unbind" ExchangeUnbind [u16]
        { destination: String, source: String, routing_key: String, no_wait: bool, arguments: Table };
    40 51 "exchange.unbind-ok" ExchangeUnbindOk;

    50 10 "queue.declare" QueueDeclare [u16] {
        queue: String, passive: bool, durable: bool, exclusive: bool, auto_delete: bool, no_wait: bool,
        arguments: Table
    };
    50 11 "queue.declare-ok" QueueDeclareOk { queue: String, messages: u32, consumers: u32 };
    50 20 "queue.bind" QueueBind [u16]
        { queue: String, exchange: String, routing_key: String, no_wait: bool, arguments: Table };
    50 21 "queue.bind-ok" QueueBindOk;
    50 30 "queue.purge" QueuePurge [u16] { queue: String, no_wait: bool };
    50 31 "queue.purge-ok" QueuePurgeOk { messages: u32 };
    50 40 "queue.delete" QueueDelete [u16] { queue: String, if_unused: bool, if_empty: bool, no_wait: bool };
    50 41 "queue.delete-ok" QueueDeleteOk { messages: u32 };
    50 50 "queue.unbind" QueueUnbind [u16] { queue: String, exchange: String, routing_key: String, arguments: Table };
    50 51 "queue.unbind-ok" QueueUnbindOk;

    60 10 "basic.qos" BasicQos { prefetch_size: u32, prefetch_count: u16, global: bool };
    60 11 "basic.qos-ok" BasicQosOk;
    60 20 "basic.consume" BasicConsume [u16] {
        queue: String, consumer_tag: String, no_local: bool, no_ack: bool, exclusive: bool, no_wait: bool,
        arguments: Table
    };
    60 21 "basic.consume-ok" BasicConsumeOk { consumer_tag: String };
    60 30 "basic.cancel" BasicCancel { consumer_tag: String, no_wait: bool };
    60 31 "basic.cancel-ok" BasicCancelOk { consumer_tag: String };
    60 40 "basic.publish" BasicPublish [u16]
        { exchange: String, routing_key: String, mandatory: bool, immediate: bool };
    60 50 "basic.return" BasicReturn { code: u16, text: String, exchange: String, routing_key: String };
    60 60 "basic.deliver" BasicDeliver
        { consumer_tag: String, delivery_tag: u64, redelivered: bool, exchange: String, routing_key: String };
    60 70 "basic.get" BasicGet [u16] { queue: String, no_ack: bool };
    60 71 "basic.get-ok" BasicGetOk
        { delivery_tag: u64, redelivered: bool, exchange: String, routing_key: String, messages: u32 };
    60 72 "basic.get-empty" BasicGetEmpty [String];
    60 80 "basic.ack" BasicAck { delivery_tag: u64, multiple: bool };
    60 90 "basic.reject" BasicReject { delivery_tag: u64, requeue: bool };
    60 100 "basic.recover-async" BasicRecoverAsync { requeue: bool };
    60 110 "basic.recover" BasicRecover { requeue: bool };
    60 111 "basic.recover-ok" BasicRecoverOk;
    60 120 "basic.nack" BasicNack { delivery_tag: u64, multiple: bool, requeue: bool };

    85 10 "confirm.select" ConfirmSelect { no_wait: bool };
    85 11 "confirm.select-ok" ConfirmSelectOk;

    90 10 "tx.select" TxSelect;
    90 11 "tx.select-ok" TxSelectOk;
    90 20 "tx.commit" TxCommit;
    90 21 "tx.commit-ok" TxCommitOk;
    90 30 "tx.rollback" TxRollback;
    90 31 "tx.rollback-ok" TxRollbackOk;
}

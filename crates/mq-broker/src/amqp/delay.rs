//! The route that is stored with a message that an exchange holds back, and the queues that the message may enter when due.

use super::{Names, header};
use bytes::Bytes;
use mq_auth::{AmqpAction, Authority, Permission, Session};
use mq_model::access::Operation::Write;
use mq_model::access::{DEFAULT_HOST, Mode};
use mq_model::image::{ActingUser, Image};
use mq_queues::client::half;
use mq_types::Offset;
use mq_types::batch::{NewRecord, Record, RecordHeader};
use prost::Message;

/// The headers of a stored message with its [`Delay`]. No client can set them, since [`half::wrap`] renames all others with
/// the prefix `mq-`.
const HOST_HEADER: &str = "mq-delay-host";
const EXCHANGE_HEADER: &str = "mq-delay-exchange";
const USER_HEADER: &str = "mq-delay-user";

/// The exchange and the user with which a delayed message is routed when it is due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delay {
    /// The virtual host.
    pub host: String,
    /// The exchange that holds the message back, and at which its route continues.
    pub exchange: String,
    /// The publisher, or for a dead letter the acting user of its queue. Its name is empty if it had not logged in.
    pub user: ActingUser,
}

impl Delay {
    /// Splits a stored record into its delay and the record that was given. `None`: the record is no delayed message.
    pub(crate) fn unwrap(stored: Record) -> Option<(Delay, Record)> {
        let text = |key| String::from_utf8(header(&stored, key)?.to_vec()).ok();
        let user = ActingUser::decode(header(&stored, USER_HEADER)?.clone()).ok()?;
        let delay = Delay { host: text(HOST_HEADER)?, exchange: text(EXCHANGE_HEADER)?, user };
        Some((delay, half::unwrap(stored)))
    }

    pub(super) fn wrap(&self, record: &NewRecord<'_>, due_ms: i64) -> Record {
        let own = |key: &str, value: Option<&[u8]>| RecordHeader {
            key: key.to_owned(),
            value: value.map(Bytes::copy_from_slice),
        };
        let record = Record {
            offset: Offset(0),
            timestamp_ms: record.timestamp_ms,
            key: record.key.map(Bytes::copy_from_slice),
            value: record.value.map(Bytes::copy_from_slice),
            headers: record.headers.iter().map(|(key, value)| own(key, *value)).collect(),
        };
        let mut stored = half::wrap(record, due_ms, None);
        stored.headers.extend([
            own(HOST_HEADER, Some(self.host.as_bytes())),
            own(EXCHANGE_HEADER, Some(self.exchange.as_bytes())),
            own(USER_HEADER, Some(&self.user.encode_to_vec())),
        ]);
        stored
    }

    /// Whether a message that was published to `exchange` may enter this queue. The permission for the exchange was checked
    /// then, and extends to all its queues except those on [adopted topics](super::adopted_topics).
    pub(super) fn may_reach(
        &self,
        authority: &Authority,
        image: &Image,
        exchange: &str,
        queue: &str,
    ) -> bool {
        let host = &self.host;
        let names = Names::new(authority, image);
        let is_guarded = host == DEFAULT_HOST
            && authority.mode() == Mode::Enforce
            && authority.host_has_permissions(host)
            && names.is_on_topic(host, queue);
        let has_rule = |permission: Permission<'_>| {
            let session = match self.user.name.is_empty() {
                true => Session::anonymous(([0; 4], 0).into(), "queues"),
                false => Session::acting_for(&self.user),
            };
            authority.grants(&session, permission.by_rule())
        };
        !is_guarded
            || has_rule(Permission::amqp(AmqpAction::Publish, &names.exchange(host, exchange)))
            || has_rule(Permission::topic(Write, queue))
    }
}

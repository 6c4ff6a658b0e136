//! Topic permissions as RabbitMQ's JSON has them, in a file and in a request alike.

use crate::fields::Fields;
use mq_broker::BrokerSession;
use mq_broker::access::{Change, SetTopicPermission, TopicPermission};
use mq_broker::api::Error;
use serde_json::{Value as Json, json};

pub(crate) fn read_topic_permission(host: &str, fields: &Fields) -> Result<TopicPermission, Error> {
    Ok(TopicPermission {
        host: host.to_owned(),
        exchange: fields.required_text("exchange")?.to_owned(),
        write: fields.required_text("write")?.to_owned(),
        read: fields.required_text("read")?.to_owned(),
    })
}

pub(crate) async fn set_topic_permission(
    session: &BrokerSession,
    user: &str,
    permission: TopicPermission,
) -> Result<(), Error> {
    if session
        .access()
        .all()?
        .users
        .get(user)
        .is_some_and(|user| user.topic_permissions.contains(&permission))
    {
        return Ok(());
    }
    let set = SetTopicPermission { user: user.to_owned(), permission, remove: false };
    session.access().change(Change::SetTopicPermission(set.into()), false).await
}

pub(crate) fn topic_permission_json(user: &str, permission: &TopicPermission) -> Json {
    let TopicPermission { host, exchange, write, read } = permission;
    json!({"user": user, "vhost": host, "exchange": exchange, "write": write, "read": read})
}

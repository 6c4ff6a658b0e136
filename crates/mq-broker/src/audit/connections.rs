//! The closing of clients' connections in words.

use crate::session::ConnectionFilter;

/// An operator's closing of the connections that match.
pub(crate) fn close_connections(filter: &ConnectionFilter, reason: &str) -> String {
    let ConnectionFilter { id, broker, protocol, user, only_used: _ } = filter;
    let words = [
        Some("close the".to_owned()),
        protocol.clone(),
        Some(id.map_or("connections".to_owned(), |id| format!("connection {id}"))),
        user.as_ref().map(|user| format!("of user {user:?}")),
        broker.map(|broker| format!("on broker {broker}")),
        (!reason.is_empty()).then(|| format!("with the reason {reason:?}")),
    ];
    Vec::from_iter(words.into_iter().flatten()).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ConnectionId;
    use mq_types::BrokerId;

    #[test]
    fn the_line_has_the_whole_filter_and_the_reason() {
        let by_id = ConnectionFilter { id: ConnectionId::parse("2-9f3a01c4"), ..Default::default() };
        assert_eq!(close_connections(&by_id, ""), "close the connection 2-9f3a01c4");
        let (protocol, user) = (Some("amqp".to_owned()), Some("a\nb".to_owned()));
        let by_user =
            ConnectionFilter { id: None, broker: Some(BrokerId(3)), protocol, user, only_used: false };
        assert_eq!(
            close_connections(&by_user, "a leak"),
            r#"close the amqp connections of user "a\nb" on broker 3 with the reason "a leak""#
        );
    }
}

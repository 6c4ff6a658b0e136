//! RabbitMQ's topic permissions, which restrict the routing keys that a user may use with a topic exchange.

use super::{SetTopicPermission, TopicPermission, User};
use crate::amqp::NAME_BYTES_MAX;
use crate::api::{Error, invalid};
use crate::pattern::PartialPattern;
use std::fmt;

impl TopicPermission {
    /// The patterns for writing and for reading, with their variables replaced.
    pub fn patterns_for(&self, user: &str) -> [String; 2] {
        [&self.write, &self.read].map(|pattern| match pattern.as_str() {
            "" => "^$".to_owned(),
            // Only MQTT clients have an id. For the others, RabbitMQ matches the variable as literal text.
            pattern => pattern
                .replace("{client_id}", r"\{client_id\}")
                .replace("{username}", &regex::escape(user))
                .replace("{vhost}", &regex::escape(&self.host)),
        })
    }

    /// Checks the permission for this user.
    ///
    /// # Errors
    /// The first field that is not valid.
    pub fn validate(&self, user: &str) -> Result<(), Error> {
        if self.exchange.len() > NAME_BYTES_MAX {
            return Err(invalid("exchange", format_args!("expected {NAME_BYTES_MAX} bytes at most")));
        }
        for (field, pattern) in ["write", "read"].into_iter().zip(self.patterns_for(user)) {
            PartialPattern::new(&pattern).map_err(|error| invalid(field, error))?;
        }
        Ok(())
    }

    pub(super) fn key(&self) -> (&str, &str) {
        (&self.host, &self.exchange)
    }
}

impl User {
    /// The user's topic permission for this exchange.
    pub fn topic_permission(&self, host: &str, exchange: &str) -> Option<&TopicPermission> {
        self.topic_permissions.iter().find(|it| it.key() == (host, exchange))
    }
}

/// The change for the audit log.
impl fmt::Display for SetTopicPermission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TopicPermission { host, exchange, write, read } = &self.permission;
        let named =
            format!("the topic permission of user {} for exchange {exchange:?} in vhost {host:?}", self.user);
        match self.remove {
            true => write!(f, "remove {named}"),
            false => write!(f, "set {named}: write {write:?}, read {read:?}"),
        }
    }
}

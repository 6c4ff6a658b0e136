//! How operators see the client that holds a lock.

use mq_auth::Session;

/// Enough for the name of an AMQP connection and a consumer tag.
const NAME_CHARS_MAX: usize = 400;

/// The name that the client gives itself, and then its user, address and listener.
pub(crate) fn holder_label(name: &str, session: &Session) -> String {
    let name = String::from_iter(name.chars().filter(|it| !it.is_control()).take(NAME_CHARS_MAX));
    format!("{name} {session}").trim().to_owned()
}

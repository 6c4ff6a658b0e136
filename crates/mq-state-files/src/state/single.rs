//! Single steps of a state file, for other sources of a declared state. Each tolerates that another broker has just made the
//! same change.

use super::actions::{StateAction, UserChange};
use mq_broker::BrokerSession;
use mq_broker::api::Error;
use mq_broker::auth::Password;
use mq_broker::controller::Request;

/// Creates a user, or gives it this password and exactly these roles.
///
/// # Errors
/// The cluster refuses the change, or the controller does not answer.
pub async fn put_user(
    session: &BrokerSession,
    name: &str,
    password: Password,
    roles: Vec<String>,
) -> Result<(), Error> {
    let user =
        UserChange { name: name.to_owned(), password: Some(password), roles: Some(roles), is_caller: false };
    StateAction::User(user).apply(session).await
}

/// Deletes a user, if it exists.
///
/// # Errors
/// As for [`put_user`].
pub async fn delete_user(session: &BrokerSession, name: &str) -> Result<(), Error> {
    StateAction::DeleteUser(name.to_owned()).apply(session).await
}

/// Creates or changes a topic.
///
/// # Errors
/// As for [`put_user`].
pub async fn change_topic(session: &BrokerSession, request: Request) -> Result<(), Error> {
    StateAction::Topic(request).apply(session).await
}

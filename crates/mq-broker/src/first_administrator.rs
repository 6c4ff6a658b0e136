//! Creates the first user of a cluster from the configuration.

use crate::api::Error;
use crate::broker::Broker;
use mq_auth::{Password, Session};
use mq_model::access::{ADMIN_ROLE, Change, CreateUser, Mode};
use mq_node::StartError;
use mq_types::ErrorReason;
use std::path::Path;
use std::time::Duration;
use tokio::time::sleep;

/// The name of the administrator whose password is in the configuration.
const FIRST_ADMINISTRATOR: &str = "admin";
/// The pause before the controller is asked again for the first administrator.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Creates the administrator of the configuration, unless the cluster has users. Then the file is not even read.
pub(crate) async fn create_first_administrator(broker: &Broker, file: &Path) -> Result<(), StartError> {
    let failed = |problem: String| StartError::FirstAdministrator { path: file.to_owned(), problem };
    let session = broker.with_session(Session::local("configuration"));
    while broker.parts.node.images.current().access.users.is_empty() {
        let password = Password::read(file).map_err(|error| failed(error.to_string()))?;
        // Programs that are running must not be cut off by surprise, so rules bind only where they do anyway.
        let mode = if broker.authority().mode() == Mode::Enforce { Mode::Enforce } else { Mode::Observe };
        let create = CreateUser {
            name: FIRST_ADMINISTRATOR.to_owned(),
            password: Some(broker.authority().derive_keys(password).await),
            roles: vec![ADMIN_ROLE.to_owned()],
            initial_mode: Some(mode.into()),
            ..CreateUser::default()
        };
        let may_repeat =
            |error: &Error| error.reason().retriable() || error.reason() == ErrorReason::OutcomeUnknown;
        match session.access().change(Change::CreateUser(create.into()), false).await {
            Err(error) if may_repeat(&error) => sleep(RETRY_PAUSE).await,
            created => created.map_err(|error| failed(error.to_string()))?,
        }
    }
    Ok(())
}

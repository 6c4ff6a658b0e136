//! Turns enforcement on with a cluster's first credential, without cutting off connected clients by surprise.

use super::{AccessCalls, OperationCalls};
use crate::api::{Error, invalid};
use mq_model::access::{CHOSEN_MODE, Change, CreateUser, Mode, check_mode_is_chosen};
use mq_model::controller::Request;
use mq_types::Level;
use std::time::Duration;

/// How often the brokers are asked for anonymous clients before a refusal. A command that has just ended may still be
/// listed, and a script's next command must not fail because of it.
const ANONYMOUS_LOOKUPS_COUNT: usize = 5;
const ANONYMOUS_LOOKUP_PAUSE: Duration = Duration::from_millis(100);

impl AccessCalls<'_> {
    /// Checks that a first user, whose mode nobody has chosen, would cut off no client. A broker that does not answer is
    /// ignored, because an isolated broker closes its clients' connections anyway.
    ///
    /// # Errors
    /// The client is no administrator, or anonymous clients are connected.
    pub async fn check_first_user(self) -> Result<(), Error> {
        let has_users = !self.all()?.users.is_empty();
        if has_users || self.client.session().is_configuration() {
            return Ok(());
        }

        let mut lookups_count = 0;
        let (example, count) = loop {
            let mut anonymous = self.client.operations().anonymous_clients().await?;
            let Some(example) = anonymous.first.items.pop() else { return Ok(()) };
            lookups_count += 1;
            if lookups_count == ANONYMOUS_LOOKUPS_COUNT {
                break (example, anonymous.count);
            }
            tokio::time::sleep(ANONYMOUS_LOOKUP_PAUSE).await;
        };

        let problem = format!(
            "the first user turns enforcement on, which would cut off anonymous clients (connections: {count}, such as \
             {} from {}); nothing was changed. Create an administrator with `mqctl --local DATA_DIR user create NAME \
             --role admin` and either `--auth-mode observe`, which serves them until `mqctl auth enforce`, or \
             `--auth-mode enforce`",
            example.protocol, example.address
        );
        self.client.count_if_error(Err(invalid("auth_mode", problem)))
    }

    /// Carries out a change whose user, `first`, is the first one that this broker knows of.
    pub(super) async fn begin_with(
        self,
        first: CreateUser,
        mut change: Change,
        validate_only: bool,
    ) -> Result<(), Error> {
        self.request(change.clone(), true).await?;
        if !change.has_initial_mode() {
            self.check_first_user().await?;
        }
        if validate_only {
            return Ok(());
        }

        // The controller ignores this request if another user has come first. The random seed tells which one has.
        let seed = first.decoy_seed.clone();
        self.request(Change::CreateUser(first.into()), false).await?;
        let is_first = self.client.image().access.decoy_seed == seed;
        match &mut change {
            Change::CreateUser(_) if is_first => return Ok(()),
            // Setting the password again would count as a rotation, which relaxes the limit on guesses.
            Change::PutUser(put) if is_first => put.password = None,
            _ => self.check_mode_can_be_chosen(&change)?,
        }
        self.request(change, false).await
    }

    /// Refuses a mode for a user who is not the first, since the controller would ignore the whole request. A broker's
    /// configuration relies on exactly that.
    pub(super) fn check_mode_can_be_chosen(self, change: &Change) -> Result<(), Error> {
        if !change.has_initial_mode() || self.client.session().is_configuration() {
            return Ok(());
        }
        self.all()?;
        let problem = "only the first user selects the mode, and the cluster has users; use `mqctl auth`";
        self.client.count_if_error(Err(invalid("auth_mode", problem)))
    }
}

impl OperationCalls<'_> {
    /// Raises the cluster's level, by default to the newest that all brokers support, and returns it. `mode` confirms the
    /// authorization mode that the cluster will have.
    ///
    /// # Errors
    /// The client may not alter the cluster, a broker lacks the level, or the operator must choose a mode first.
    pub async fn raise_level(
        self,
        level: Option<Level>,
        mode: Option<Mode>,
        validate_only: bool,
    ) -> Result<Level, Error> {
        let raise = async |level, validate_only| -> Result<Level, Error> {
            self.client.change_metadata(Request::RaiseLevel { level, validate_only }).await?.try_into()
        };
        let level = raise(level, true).await?;

        let image = self.client.image();
        if level >= CHOSEN_MODE.level && !image.has(CHOSEN_MODE) {
            let has_issuer = self.client.authority().has_issuer();
            self.client.count_if_error(check_mode_is_chosen(&image.access, has_issuer, mode))?;
        }
        if validate_only { Ok(level) } else { raise(Some(level), false).await }
    }
}

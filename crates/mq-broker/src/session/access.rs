//! The calls of clients that concern their own login and quota, and those by which administrators manage access.

use super::BrokerSession;
use crate::api::Error;
use mq_auth::{Authority, Meter, Password, Permission, Session};
use mq_engine::access::{Access, Change, Mode, Operation, PasswordKeys, Resource, Rule, check_user_name};
use mq_engine::controller::Request;
use std::net::IpAddr;
use std::sync::Arc;

impl BrokerSession {
    /// The broker's authority, which logs clients in.
    pub fn authority(&self) -> &Authority {
        &self.inner.security.authority
    }

    /// The same handle for the session that a login has given.
    #[must_use]
    pub fn logged_in(mut self, session: Session) -> BrokerSession {
        self.caller.session = session;
        self
    }

    /// Completes when the client is not logged in any more. A front end then ends its streams.
    pub async fn until_session_ends(&self) -> Error {
        let error = self.authority().until_session_ends(self.session()).await;
        self.count_rejection(&error);
        error
    }

    /// Counts what the client has used against its quota. Returns the pause that is due.
    pub fn charge(&self, meter: Meter, amount: usize) -> std::time::Duration {
        self.authority().charge(self.session(), meter, amount)
    }

    /// Waits until the client is within its quota. A front end does this while it holds no memory for the client.
    pub async fn wait_for_quota(&self, meter: Meter) {
        self.authority().wait_for_quota(self.session(), meter).await;
    }

    /// See [`Authority::wait_for_earlier_use`].
    pub async fn wait_for_earlier_use(&self, meter: Meter) {
        self.authority().wait_for_earlier_use(self.session(), meter).await;
    }

    /// The cluster's mode. [`Authority::mode`] is the one in force on this broker.
    pub fn cluster_mode(&self) -> Mode {
        self.inner.images.current().access.mode()
    }

    /// All users, roles, rules and quotas.
    ///
    /// # Errors
    /// The client is no administrator.
    pub fn access(&self) -> Result<Arc<Access>, Error> {
        self.count_if_error(self.authority().authorize_administrator(self.session()))?;
        Ok(Arc::clone(&self.inner.images.current().access))
    }

    /// The same as [`BrokerSession::access`], but for everybody while the cluster is open and has no users: there is
    /// nothing to hide then.
    ///
    /// # Errors
    /// As for [`BrokerSession::access`].
    pub fn access_to_describe(&self) -> Result<Arc<Access>, Error> {
        let access = Arc::clone(&self.inner.images.current().access);
        if access.users.is_empty() && self.authority().mode() == Mode::Open {
            Ok(access)
        } else {
            self.access()
        }
    }

    /// The rule that decides whether a user may do something from an address. `None`: no rule applies, so it may not.
    ///
    /// # Errors
    /// The client is no administrator, there is no such user, or the question makes no sense.
    pub fn explain_access(
        &self,
        user: &str,
        ip: IpAddr,
        operation: Operation,
        resource: &Resource,
    ) -> Result<Option<Rule>, Error> {
        let access = self.access()?;
        self.count_if_error(check_user_name(user).and_then(|()| resource.validate(operation)))?;
        let explain = |permission: Permission<'_>| self.authority().explain(user, ip, permission);
        self.count_if_error(match operation {
            _ if !access.users.contains_key(user) => Err(Error::UnknownUser { user: user.to_owned() }),
            Operation::All => {
                Err(Error::InvalidRequest { field: "operation", problem: "ask for one at a time".to_owned() })
            }
            _ if resource.is_prefix && resource.host_and_name().is_some() => Err(Error::InvalidRequest {
                field: "resource",
                problem: "in a virtual host, ask for one name at a time".to_owned(),
            }),
            _ => Ok(match resource.host_and_name() {
                Some((host, name)) => {
                    let name = self.inner.amqp_name(&self.inner.images.current(), &host, &name);
                    explain(Permission::amqp(operation, &name))
                }
                None => self.judge(Permission::on(operation, resource), explain),
            }),
        })
    }

    /// The keys to store for a password.
    ///
    /// # Errors
    /// The client is no administrator, or the password is too short or too long.
    pub async fn password_keys(&self, password: String) -> Result<PasswordKeys, Error> {
        self.access()?;
        Ok(self.authority().derive_keys(self.count_if_error(Password::new(password))?).await)
    }

    /// Changes users, roles, rules or quotas. Returns when the change is in force on all brokers that keep up.
    ///
    /// # Errors
    /// The client is no administrator, the controller refused the change, or the outcome is unknown.
    pub async fn change_access(&self, mut change: Change, validate_only: bool) -> Result<(), Error> {
        if let Change::CreateUser(create) = &mut change {
            create.decoy_seed = rand::random::<[u8; 32]>().to_vec();
        }
        self.change_metadata(Request::ChangeAccess { change, validate_only }).await.map(drop)
    }
}

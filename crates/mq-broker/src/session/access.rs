//! The calls by which administrators manage users, roles, rules and quotas.

use super::BrokerSession;
use crate::api::{Error, invalid};
use crate::kafka_acl::{Acl, Import};
use mq_auth::{Password, Permission};
use mq_model::access::{
    Access, AccessKey, Change, CreateKey, Mode, Operation, Origin, PasswordKeys, Resource, Rule, Rules,
    check_user_name,
};
use mq_model::controller::Request;
use std::net::IpAddr;
use std::sync::Arc;

/// The most ACLs in one import, which may have to compare each of them with all others.
const IMPORTED_ACLS_MAX_COUNT: usize = 20_000;
/// How many rules an import adds in one change.
const IMPORT_STEP_RULES_COUNT: usize = 500;

/// The calls of one session about users, roles, rules and quotas.
#[derive(Clone, Copy)]
pub struct AccessCalls<'a> {
    pub(super) client: &'a BrokerSession,
}

impl AccessCalls<'_> {
    /// The cluster's mode. [`mq_auth::Authority::mode`] is the one in force on this broker.
    pub fn cluster_mode(self) -> Mode {
        self.client.authority().cluster_mode()
    }

    /// All users, roles, rules and quotas.
    ///
    /// # Errors
    /// The client is no administrator.
    pub fn all(self) -> Result<Arc<Access>, Error> {
        self.client.count_if_error(self.client.authority().authorize_administrator(self.client.session()))?;
        Ok(Arc::clone(&self.client.node().images.current().access))
    }

    /// The same as [`AccessCalls::all`], but for everybody while the cluster is open and has no users: there is
    /// nothing to hide then.
    ///
    /// # Errors
    /// As for [`AccessCalls::all`].
    pub fn all_to_describe(self) -> Result<Arc<Access>, Error> {
        let access = Arc::clone(&self.client.node().images.current().access);
        if access.users.is_empty() && self.client.authority().mode() == Mode::Open {
            Ok(access)
        } else {
            self.all()
        }
    }

    /// The same as [`AccessCalls::all`], for Kafka's requests that list ACLs, users or quotas, and need this operation
    /// on the cluster. `None`: the client has no such rule, but may still be an administrator.
    pub fn all_to_monitor(self, operation: Operation) -> Option<Arc<Access>> {
        let is_allowed = self.client.permissions().kafka().spans_cluster(operation);
        is_allowed.then(|| Arc::clone(&self.client.node().images.current().access))
    }

    /// The rule that decides whether a user may do something from an address. `None`: no rule applies, so it may not.
    ///
    /// # Errors
    /// The client is no administrator, there is no such user, or the question makes no sense.
    pub fn explain(
        self,
        user: &str,
        ip: IpAddr,
        operation: Operation,
        resource: &Resource,
    ) -> Result<Option<Rule>, Error> {
        let access = self.all()?;
        self.client.count_if_error(check_user_name(user).and_then(|()| resource.validate(operation)))?;
        let explain = |permission: Permission<'_>| self.client.authority().explain(user, ip, permission);
        self.client.count_if_error(match operation {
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
                    let image = self.client.node().images.current();
                    let names = crate::amqp::Names::new(self.client.authority(), &image);
                    match image.topology.queue(&host, &name) {
                        Some(_) => explain(Permission::queue(operation, &names.queue(&host, &name))),
                        None => explain(Permission::exchange(operation, &names.exchange(&host, &name))),
                    }
                }
                None => self.client.permissions().judge(Permission::on(operation, resource), explain),
            }),
        })
    }

    /// The keys to store for a password.
    ///
    /// # Errors
    /// The client is no administrator, or the password is too short or too long.
    pub async fn password_keys(self, password: String) -> Result<PasswordKeys, Error> {
        self.all()?;
        Ok(self.client.authority().derive_keys(self.client.count_if_error(Password::new(password))?).await)
    }

    /// Gives a user an access key, and returns it. An id or a secret that is not given is random.
    ///
    /// # Errors
    /// As for [`AccessCalls::change`].
    pub async fn create_key(
        self,
        user: String,
        id: Option<String>,
        secret: Option<String>,
        validate_only: bool,
    ) -> Result<AccessKey, Error> {
        let key = AccessKey {
            id: id.unwrap_or_else(|| format!("MQ{:016X}", rand::random::<u64>())),
            secret: secret.unwrap_or_else(|| format!("{:032x}", rand::random::<u128>())),
            created_at_ms: mq_node::wall_ms(),
        };
        self.change(Change::CreateKey(CreateKey { user, key: key.clone() }.into()), validate_only)
            .await
            .map(|()| key)
    }

    /// Adds the ACLs of a Kafka cluster as rules with Kafka's semantics. Repeating the call completes a partial import.
    ///
    /// # Errors
    /// As for [`AccessCalls::change`], or there are too many ACLs.
    pub async fn import_kafka_acls(self, acls: &[Acl], validate_only: bool) -> Result<Import, Error> {
        self.all()?;
        let image = self.client.node().images.current();
        if acls.len() > IMPORTED_ACLS_MAX_COUNT {
            let problem = format!("{} are given; expected at most {IMPORTED_ACLS_MAX_COUNT}", acls.len());
            return self.client.count_if_error(Err(invalid("acls", problem)));
        }

        let import = Import::plan(&image, acls);
        for rules in import.added.chunks(IMPORT_STEP_RULES_COUNT) {
            self.change(Change::AddRules(Rules { rules: rules.to_vec() }), validate_only).await?;
        }
        Ok(import)
    }

    /// Changes users, roles, rules or quotas. Returns when the change is in force on all brokers that keep up. The
    /// first user turns enforcement on, unless its `initial_mode` says otherwise.
    ///
    /// # Errors
    /// The client is no administrator, [`AccessCalls::check_first_user`] fails, the controller refused the change, or the
    /// outcome is unknown.
    pub async fn change(self, mut change: Change, validate_only: bool) -> Result<(), Error> {
        let new_seed = || rand::random::<[u8; 32]>().to_vec();
        match &mut change {
            Change::CreateUser(create) => create.decoy_seed = new_seed(),
            Change::PutUser(put) => {
                put.decoy_seed = new_seed();
                put.is_from_rabbitmq = true;
            }
            Change::AddRules(added) => {
                let unmarked = added.rules.iter_mut().filter(|rule| rule.origin() == Origin::Unrecorded);
                unmarked.for_each(|rule| rule.set_origin(Origin::Native));
            }
            _ => {}
        }

        if let Some(first) = change.first_user_in(&self.client.image().access) {
            return Box::pin(self.begin_with(first, change, validate_only)).await;
        }
        self.check_mode_can_be_chosen(&change)?;
        self.request(change, validate_only).await
    }

    pub(super) async fn request(self, change: Change, validate_only: bool) -> Result<(), Error> {
        self.client.change_metadata(Request::ChangeAccess { change, validate_only }).await.map(drop)
    }
}

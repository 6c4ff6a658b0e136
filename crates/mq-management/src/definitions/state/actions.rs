//! The steps that make a cluster match a state file. Each tolerates that another client has just made the same change.

use mq_broker::BrokerSession;
use mq_broker::access::{ADMIN_ROLE, AlterUser, Change, CreateUser, Rule, Rules};
use mq_broker::api::Error;
use mq_broker::auth::Password;
use mq_broker::controller::Request;
use mq_types::ErrorReason;
use std::collections::BTreeMap;

/// A single change that a state file requires.
pub(in crate::definitions) enum StateAction {
    Role(String),
    User(UserChange),
    /// Rules that all allow, or all deny.
    Rules(Vec<Rule>),
    Quota(Change),
    Topic(Request),
    Queue {
        topic: String,
        group: String,
        configs: ConfigChange,
    },
}

/// A user to create or change. `None` leaves a property as it is.
#[derive(Default)]
pub(in crate::definitions) struct UserChange {
    pub(super) name: String,
    pub(in crate::definitions) password: Option<Password>,
    pub(in crate::definitions) roles: Option<Vec<String>>,
    /// Whether this is the user who applies the file.
    pub(super) is_caller: bool,
}

/// The configs that differ.
#[derive(Default)]
pub(in crate::definitions) struct ConfigChange {
    pub(super) set: BTreeMap<String, String>,
    pub(super) unset: Vec<String>,
}

/// The order of the steps. Denials come before whatever grants access, so an interrupted run allows no more than a whole one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::definitions) enum Phase {
    /// Users whose only role is `admin`. A cluster accepts no other change of access before it has an administrator.
    FirstAdministrators,
    Roles,
    /// Administrators come before other users, because the last one cannot be demoted.
    Administrators,
    /// New users without a password or roles, which their denials need.
    Names,
    Denials,
    Users,
    Grants,
    Quotas,
    Topics,
    Queues,
    /// A change of the caller's own password or roles may end its session.
    Caller,
}

impl StateAction {
    pub(in crate::definitions) fn phase(&self) -> Phase {
        match self {
            StateAction::Role(_) => Phase::Roles,
            StateAction::User(user) if user.is_caller => Phase::Caller,
            StateAction::User(UserChange { roles: Some(roles), .. }) if *roles == [ADMIN_ROLE] => {
                Phase::FirstAdministrators
            }
            StateAction::User(user) if user.roles.iter().flatten().any(|role| role == ADMIN_ROLE) => {
                Phase::Administrators
            }
            StateAction::User(UserChange { password: None, roles: None, .. }) => Phase::Names,
            StateAction::User(_) => Phase::Users,
            StateAction::Rules(rules) if rules[0].deny => Phase::Denials,
            StateAction::Rules(_) => Phase::Grants,
            StateAction::Quota(_) => Phase::Quotas,
            StateAction::Topic(_) => Phase::Topics,
            StateAction::Queue { .. } => Phase::Queues,
        }
    }

    /// Asks the controller whether it would accept a change of a topic. Other steps may depend on earlier ones.
    pub(super) async fn check(&self, session: &BrokerSession) -> Result<(), Error> {
        let StateAction::Topic(request) = self else { return Ok(()) };
        let mut request = request.clone();
        let (Request::CreateTopic { validate_only, .. }
        | Request::AlterTopicConfigs { validate_only, .. }
        | Request::AddPartitions { validate_only, .. }) = &mut request
        else {
            unreachable!("a state file makes no other change of a topic");
        };
        *validate_only = true;
        session.change_metadata(request).await.map(drop)
    }

    pub(in crate::definitions) async fn apply(&self, session: &BrokerSession) -> Result<(), Error> {
        let change = async |change| session.access().change(change, false).await;
        let applied = match self {
            StateAction::Role(name) => change(Change::CreateRole(name.clone())).await,
            StateAction::User(user) => user.apply(session).await,
            StateAction::Rules(rules) => change(Change::AddRules(Rules { rules: rules.clone() })).await,
            StateAction::Quota(quota) => change(quota.clone()).await,
            StateAction::Topic(request) => session.change_metadata(request.clone()).await.map(drop),
            StateAction::Queue { topic, group, configs: ConfigChange { set, unset } } => {
                session.queues().configure_from_file(topic, group, set.clone(), unset.clone()).await.map(drop)
            }
        };
        let exists = [ErrorReason::RoleExists, ErrorReason::UserExists, ErrorReason::TopicExists];
        applied.or_else(|error| if exists.contains(&error.reason()) { Ok(()) } else { Err(error) })
    }
}

impl UserChange {
    /// A password that the user has already stays as it is stored, so that its connections stay open.
    async fn apply(&self, session: &BrokerSession) -> Result<(), Error> {
        let access = session.access().all()?;
        let name = self.name.clone();
        let user = access.users.get(&name).filter(|user| !user.is_placeholder());
        let stored = user.and_then(|user| user.password.clone());
        let password = match self.password.clone() {
            Some(password) => session.authority().derive_keys_if_changed(password, stored).await,
            None => None,
        };

        let change = match user {
            None => {
                let roles = self.roles.clone().unwrap_or_default();
                Change::CreateUser(CreateUser { name, password, roles, ..CreateUser::default() }.into())
            }
            Some(user) => {
                let wanted = self.roles.as_ref().unwrap_or(&user.roles);
                let grant = Vec::from_iter(wanted.iter().filter(|role| !user.has_role(role)).cloned());
                let revoke = Vec::from_iter(user.roles.iter().filter(|role| !wanted.contains(role)).cloned());
                Change::AlterUser(AlterUser { name, password, grant, revoke, ..AlterUser::default() }.into())
            }
        };
        session.access().change(change, false).await
    }
}

//! The steps that make a cluster match a state file. Each tolerates that another client has just made the same change.

use mq_broker::BrokerSession;
use mq_broker::access::{ADMIN_ROLE, AlterUser, Change, CreateUser, Rule, Rules};
use mq_broker::api::Error;
use mq_broker::auth::Password;
use mq_broker::controller::Request;
use mq_broker::schedules::ScheduleDefinition;
use mq_types::ErrorReason;
use std::collections::BTreeMap;

/// A single change that a state file requires.
pub(super) enum StateAction {
    Role(String),
    User(UserChange),
    /// Rules that all allow, or all deny.
    Rules(Vec<Rule>),
    /// Rules that all allow, or all deny.
    RemoveRules {
        removed: Vec<Rule>,
        /// The file's rules that differ from removed ones only in their origin. A removal takes all origins.
        restored: Vec<Rule>,
    },
    /// Takes the password and roles of a user who is to be deleted, before its denials are lifted.
    DisableUser(AlterUser),
    DeleteUser(String),
    Quota(Change),
    TopicDefaults(ConfigChange),
    Topic(Request),
    Queue {
        topic: String,
        group: String,
        configs: ConfigChange,
    },
    Schedule(ScheduleChange),
}

/// A schedule to create or change. `None` leaves a property as it is.
pub(super) struct ScheduleChange {
    pub(super) name: String,
    pub(super) definition: Option<ScheduleDefinition>,
    pub(super) is_paused: Option<bool>,
}

/// A user to create or change. `None` leaves a property as it is.
#[derive(Default)]
pub(super) struct UserChange {
    pub(super) name: String,
    pub(super) password: Option<Password>,
    pub(super) roles: Option<Vec<String>>,
    /// Whether this is the user who applies the file.
    pub(super) is_caller: bool,
}

/// The configs that differ.
#[derive(Default)]
pub(super) struct ConfigChange {
    pub(super) set: BTreeMap<String, String>,
    pub(super) unset: Vec<String>,
}

/// The order of the steps. Denials are added before whatever grants access and lifted after whatever revokes it, so that an
/// interrupted run bypasses none of them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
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
    /// Old grants outlast the new ones that replace them, so that a client whose ACL is narrowed is not interrupted.
    Revocations,
    LiftedDenials,
    /// A user cannot be deleted while it has denials.
    DeletedUsers,
    Quotas,
    TopicDefaults,
    Topics,
    Queues,
    /// A queue may start at the end of its topic, so it must exist before the first tick.
    Schedules,
    /// A change of the caller's own password or roles may end its session.
    Caller,
}

impl StateAction {
    pub(super) fn phase(&self) -> Phase {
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
            StateAction::RemoveRules { removed, .. } if removed[0].deny => Phase::LiftedDenials,
            StateAction::RemoveRules { .. } | StateAction::DisableUser(_) => Phase::Revocations,
            StateAction::DeleteUser(_) => Phase::DeletedUsers,
            StateAction::Quota(_) => Phase::Quotas,
            StateAction::TopicDefaults(_) => Phase::TopicDefaults,
            StateAction::Topic(_) => Phase::Topics,
            StateAction::Queue { .. } => Phase::Queues,
            StateAction::Schedule(_) => Phase::Schedules,
        }
    }

    /// Asks whether the cluster would accept the step. Changes of access are left out, since they depend on earlier steps.
    pub(super) async fn check(&self, session: &BrokerSession) -> Result<(), Error> {
        match self {
            StateAction::TopicDefaults(defaults) => defaults.send_as_defaults(session, true).await,
            StateAction::Topic(request) => check_topic(session, request.clone()).await,
            StateAction::Queue { topic, group, configs } => {
                session.queues().check_start(topic, group, &configs.set)
            }
            StateAction::Schedule(schedule) => schedule.check(session).await,
            _ => Ok(()),
        }
    }

    pub(super) async fn apply(&self, session: &BrokerSession) -> Result<(), Error> {
        let change = async |change| session.access().change(change, false).await;
        let applied = match self {
            StateAction::Role(name) => change(Change::CreateRole(name.clone())).await,
            StateAction::User(user) => user.apply(session).await,
            StateAction::Rules(rules) => change(Change::AddRules(Rules { rules: rules.clone() })).await,
            StateAction::RemoveRules { removed, restored } => remove_rules(session, removed, restored).await,
            StateAction::DisableUser(alter) => {
                unless_deleted(change(Change::AlterUser(alter.clone().into())).await)
            }
            StateAction::DeleteUser(name) => unless_deleted(change(Change::DeleteUser(name.clone())).await),
            StateAction::Quota(quota) => change(quota.clone()).await,
            StateAction::TopicDefaults(defaults) => defaults.send_as_defaults(session, false).await,
            StateAction::Topic(request) => session.change_metadata(request.clone()).await.map(drop),
            StateAction::Queue { topic, group, configs: ConfigChange { set, unset } } => {
                session.queues().configure_from_file(topic, group, set.clone(), unset.clone()).await.map(drop)
            }
            StateAction::Schedule(schedule) => schedule.apply(session).await,
        };
        let exists = [ErrorReason::RoleExists, ErrorReason::UserExists, ErrorReason::TopicExists];
        applied.or_else(|error| if exists.contains(&error.reason()) { Ok(()) } else { Err(error) })
    }
}

async fn check_topic(session: &BrokerSession, mut request: Request) -> Result<(), Error> {
    let (Request::CreateTopic { validate_only, .. }
    | Request::AlterTopicConfigs { validate_only, .. }
    | Request::AddPartitions { validate_only, .. }) = &mut request
    else {
        unreachable!("a state file makes no other change of a topic");
    };
    *validate_only = true;
    session.change_metadata(request).await.map(drop)
}

async fn remove_rules(session: &BrokerSession, removed: &[Rule], restored: &[Rule]) -> Result<(), Error> {
    let access = session.access().all()?;
    let is_present = |rule: &&Rule| {
        let of_subject = access.rules.by_subject().get(rule.subject.as_str());
        of_subject.is_some_and(|rules| rules.binary_search(rule).is_ok())
    };
    let rules = Vec::from_iter(removed.iter().filter(is_present).cloned());
    if !rules.is_empty() {
        session.access().change(Change::RemoveRules(Rules { rules }), false).await?;
    }
    if !restored.is_empty() {
        session.access().change(Change::AddRules(Rules { rules: restored.to_vec() }), false).await?;
    }
    Ok(())
}

/// Ignores the failure of a change whose user is gone already.
fn unless_deleted(changed: Result<(), Error>) -> Result<(), Error> {
    match changed {
        Err(Error::UnknownUser { .. }) => Ok(()),
        other => other,
    }
}

impl ConfigChange {
    async fn send_as_defaults(&self, session: &BrokerSession, validate_only: bool) -> Result<(), Error> {
        let calls = session.configs_to_alter();
        calls.change_topic_defaults(self.set.clone(), self.unset.clone(), validate_only).await.map(drop)
    }
}

impl ScheduleChange {
    async fn check(&self, session: &BrokerSession) -> Result<(), Error> {
        let Some(definition) = &self.definition else { return Ok(()) };
        match session.schedules().set(definition.clone(), true).await {
            // The plan has made sure that the file creates the topic.
            Err(error) if error.reason() == ErrorReason::UnknownTopic => Ok(()),
            checked => checked.map(drop),
        }
    }

    async fn apply(&self, session: &BrokerSession) -> Result<(), Error> {
        if let Some(definition) = &self.definition {
            session.schedules().set(definition.clone(), false).await?;
        }
        if let Some(is_paused) = self.is_paused {
            session.schedules().pause(&self.name, is_paused).await?;
        }
        Ok(())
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
                if password.is_none() && grant.is_empty() && revoke.is_empty() {
                    return Ok(());
                }
                Change::AlterUser(AlterUser { name, password, grant, revoke, ..AlterUser::default() }.into())
            }
        };
        session.access().change(change, false).await
    }
}

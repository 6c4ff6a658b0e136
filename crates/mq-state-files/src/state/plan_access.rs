//! Compares the roles, users, ACLs and quotas of a state file with those of the cluster.

use super::actions::{StateAction, UserChange};
use super::{StatePlan, plan_removals, resource};
use crate::place::Place;
use mq_broker::BrokerSession;
use mq_broker::access::{
    ADMIN_ROLE, Access, AccessLimits, Change, CreateUser, Operation, Origin, PasswordKeys, Quota,
    ResourceType, Rule, Rules, SetQuota, Subject,
};
use mq_broker::auth::Password;
use mq_notation::state_file::{self as file, Spanned};
use std::collections::BTreeSet;
use tokio::runtime::Handle;

/// How many rules one step adds or removes.
pub(super) const STEP_RULES_COUNT: usize = 500;
const NEEDS_ADMINISTRATOR: &str = "only an administrator can manage users, roles, ACLs and quotas; log in as one, or use \
                                   `mqctl --local DATA_DIR` on a broker's machine";

/// The access of the cluster, and what the file makes of it.
struct AccessPlan<'a, 'file> {
    plan: &'a mut StatePlan<'file>,
    session: &'a BrokerSession,
    /// Has all roles and users of the steps so far, so that limits and references can be checked.
    after: Access,
    limits: AccessLimits,
    /// The rules of the cluster, as [`comparable`] gives them.
    existing_rules: BTreeSet<Rule>,
    /// The rules of the file so far.
    stated_rules: BTreeSet<Rule>,
    new_rules: Vec<(Place, Rule)>,
}

pub(super) fn plan(plan: &mut StatePlan<'_>, session: &BrokerSession) {
    let file = plan.file;
    let is_silent = file.roles.is_empty()
        && file.users.is_empty()
        && file.acls.is_empty()
        && file.default_quota.is_none();
    let may_prune = plan.options.prunes && !session.image().access.users.is_empty();
    if is_silent && !may_prune {
        return match session.access().all_to_describe() {
            Ok(before) => plan_removals::plan(plan, session, &before, &BTreeSet::new()),
            Err(_) => plan.report.not_listed(&"users and ACLs, which only an administrator can list"),
        };
    }
    let Ok(before) = session.access().all() else {
        return plan.report.problem(&"the file", &NEEDS_ADMINISTRATOR);
    };
    let passwords = &plan.options.passwords;
    let mut access = AccessPlan {
        plan,
        session,
        after: Access::clone(&before),
        limits: session.settings().controller.access,
        existing_rules: before.rules.iter().map(comparable).collect(),
        stated_rules: BTreeSet::new(),
        new_rules: Vec::new(),
    };

    file.roles.iter().for_each(|role| access.role(&role.name));
    let denied = file.acls.iter().filter(|acl| !acl.deny.is_empty());
    let denied = BTreeSet::from_iter(denied.map(|acl| acl.principal.get_ref()));
    for user in &file.users {
        access.user(user, passwords.get(user.name.get_ref()), denied.contains(user.name.get_ref()));
    }
    file.acls.iter().for_each(|acl| access.acl(acl));
    access.add_rules();
    if let Some(quota) = &file.default_quota {
        let place = access.plan.place("quotas", "*", quota);
        access.quota(&place, "", before.default_quota, quota.get_ref(), Change::SetQuota);
    }

    let AccessPlan { plan, after, stated_rules, .. } = access;
    plan_removals::plan(plan, session, &before, &stated_rules);
    if plan.actions.is_empty() {
        return;
    }
    check_administrators(plan, session, &before, &after);
    plan.report.note_mode(session);
}

/// Refuses a file after which no administrator could log in. One without a password may have a certificate or a token, but
/// only its own login proves that.
fn check_administrators(plan: &mut StatePlan<'_>, session: &BrokerSession, before: &Access, after: &Access) {
    let remains = |name: &str| !plan.options.prunes || plan.has("users", name);
    let remaining =
        Vec::from_iter(after.users.iter().filter(|(name, user)| user.has_role(ADMIN_ROLE) && remains(name)));
    let caller = session.session().logged_in_user();
    let can_log_in = remaining.iter().any(|(name, user)| user.password.is_some() || caller == Some(name));
    let had_password = before.users.values().any(|user| user.has_role(ADMIN_ROLE) && user.password.is_some());

    if remaining.is_empty() {
        let problem = "the cluster would have no administrator; give a user roles = [\"admin\"]";
        plan.report.problem(&"users", &problem);
    } else if had_password && !can_log_in {
        let problem = "no administrator would have a password; give one of them password_file or password_env, or apply \
                       the file as one of them";
        plan.report.problem(&"users", &problem);
    }
}

/// A rule from before level 14 does not say where it came from, and counts as one of mq's own.
pub(super) fn comparable(rule: &Rule) -> Rule {
    let origin = if rule.origin() == Origin::Kafka { Origin::Kafka } else { Origin::Unrecorded };
    Rule { origin: origin.into(), ..rule.clone() }
}

fn read_operation(text: &str, kind: ResourceType) -> Result<Operation, String> {
    let names = Vec::from_iter(kind.operations().iter().map(Operation::to_string));
    let found = names.iter().position(|name| name.eq_ignore_ascii_case(text)).map(|at| kind.operations()[at]);
    found.ok_or_else(|| format!("{text:?} is no operation on a {kind}; expected one of {}", names.join(", ")))
}

/// The step that creates a new user ahead of its own step, if others depend on the user. Roles need an administrator, who
/// may have those roles too. Denials need the name, and must come before the user's password and roles.
fn first_step(user: &UserChange, has_denials: bool) -> Option<UserChange> {
    let roles = user.roles.as_deref().unwrap_or_default();
    let bare = UserChange { name: user.name.clone(), ..UserChange::default() };
    if roles.iter().any(|role| role == ADMIN_ROLE) {
        (roles.len() > 1).then(|| UserChange { roles: Some(vec![ADMIN_ROLE.to_owned()]), ..bare })
    } else {
        (has_denials && (user.password.is_some() || !roles.is_empty())).then_some(bare)
    }
}

impl AccessPlan<'_, '_> {
    fn role(&mut self, name: &Spanned<String>) {
        let Some(place) = self.plan.begin("roles", name.get_ref(), name) else { return };
        let name = name.get_ref();
        if self.after.has_role(name) {
            return;
        }
        self.plan.check(&place, self.after.validate(&Change::CreateRole(name.clone()), &self.limits));
        self.after.roles.insert(self.after.roles.partition_point(|role| role < name), name.clone());
        self.plan.add(&place, StateAction::Role(name.clone()), [format!("+ role {name}")]);
    }

    fn user(&mut self, user: &file::User, password: Option<&String>, has_denials: bool) {
        let name = user.name.get_ref();
        let Some(place) = self.plan.begin("users", name, &user.name) else { return };
        let quota_before = self.after.users.get(name).and_then(|user| user.quota);
        let set_quota = if user.kafka_principal { Change::SetPrincipalQuota } else { Change::SetQuota };
        if let Some(quota) = &user.quota {
            self.quota(
                &self.plan.place("quotas", name, quota),
                name,
                quota_before,
                quota.get_ref(),
                set_quota,
            );
        } else {
            self.quota(&place, name, quota_before, &file::Quota::default(), set_quota);
        }

        let has_password = user.password_file.is_some() || user.password_env.is_some();
        if user.kafka_principal {
            if has_password || !user.roles.is_empty() {
                self.plan.report.problem(&place, &"a kafka_principal has no password and no roles");
            } else if self.after.users.get(name).is_some_and(|user| !user.is_placeholder()) {
                let problem = "the cluster has an account of this name; remove kafka_principal, or run `mqctl user delete`";
                self.plan.report.problem(&place, &problem);
            }
            return;
        }
        let password = has_password.then(|| match password {
            Some(text) => Password::new(text.clone()).map_err(|error| error.to_string()),
            None => Err("the request does not have its password".to_owned()),
        });
        let password = password.and_then(|password| self.plan.check(&place, password));
        let roles = Some(self.read_roles(name, &user.roles));
        let is_caller = self.session.session().logged_in_user() == Some(name);
        self.put_user(&place, UserChange { name: name.clone(), password, roles, is_caller }, has_denials);
    }

    fn read_roles(&mut self, user: &str, roles: &[Spanned<String>]) -> Vec<String> {
        for role in roles.iter().filter(|role| !self.after.has_role(role.get_ref())) {
            let problem = format_args!("neither the file nor the cluster has the role {:?}", role.get_ref());
            self.plan.report.problem(&self.plan.place("users", user, role), &problem);
        }

        BTreeSet::from_iter(roles.iter().map(|role| role.get_ref().clone())).into_iter().collect()
    }

    /// Blocks while a password is hashed.
    fn put_user(&mut self, place: &Place, mut change: UserChange, has_denials: bool) {
        let name = change.name.clone();
        let existing = self.after.users.get(&name).filter(|user| !user.is_placeholder());
        let (roles, password) = (
            change.roles.clone().unwrap_or_default(),
            change.password.as_ref().map(|_| PasswordKeys::default()),
        );
        let create = Change::CreateUser(
            CreateUser { name: name.clone(), password, roles, ..CreateUser::default() }.into(),
        );
        let checked = if existing.is_some() {
            Access::default().validate(&create, &self.limits)
        } else {
            self.after.validate(&create, &self.limits)
        };
        self.plan.check(place, checked);

        let mut changes = Vec::new();
        if let Some(user) = existing {
            let is_new = |password: &Password| {
                let keys =
                    self.session.authority().derive_keys_if_changed(password.clone(), user.password.clone());
                Handle::current().block_on(keys).is_some()
            };
            change.password = change.password.filter(is_new);
            change.roles = change.roles.filter(|roles| *roles != user.roles);
            changes.extend(change.password.as_ref().map(|_| format!("~ user {name}: a new password")));
            changes.extend(
                change
                    .roles
                    .as_ref()
                    .map(|roles| format!("~ user {name}: roles from {:?} to {roles:?}", user.roles)),
            );
        } else {
            let password = if change.password.is_some() { "a" } else { "no" };
            changes.push(format!(
                "+ user {name}: roles {:?}, {password} password",
                change.roles.as_deref().unwrap_or_default()
            ));
            // A user without roles or a password must exist before its denials.
            change.roles = change.roles.filter(|roles| !roles.is_empty());
            if let Some(first) = first_step(&change, has_denials) {
                self.plan.add(place, StateAction::User(first), []);
            }
        }

        let after = self.after.users.entry(name).or_default();
        after.is_implicit = false;
        // Only the presence of a password matters to `check_administrators`.
        if change.password.is_some() {
            after.password = Some(PasswordKeys::default());
        }
        after.roles = change.roles.clone().unwrap_or_else(|| after.roles.clone());
        if !changes.is_empty() {
            self.plan.add(place, StateAction::User(change), changes);
        }
    }

    fn quota(
        &mut self,
        place: &Place,
        user: &str,
        before: Option<Quota>,
        wanted: &file::Quota,
        change: fn(SetQuota) -> Change,
    ) {
        let limits = [
            wanted.bytes_in.map(|it| it.0),
            wanted.bytes_out.map(|it| it.0),
            wanted.requests,
            wanted.connections,
        ];
        let [bytes_in_per_second, bytes_out_per_second, requests_per_second, connections_per_second] =
            limits.map(Option::unwrap_or_default);
        let quota =
            Quota { bytes_in_per_second, bytes_out_per_second, requests_per_second, connections_per_second };
        let quota = limits.iter().any(Option::is_some).then_some(quota);
        if quota != before {
            let change = change(SetQuota { user: user.to_owned(), quota });
            self.plan.check(place, self.after.validate(&change, &self.limits));
            let line = format!("~ {change}");
            self.plan.add(place, StateAction::Quota(change), [line]);
        }
    }

    fn acl(&mut self, acl: &file::Acl) {
        let subject = acl.principal.get_ref();
        let place = self.plan.place("acls", subject, &acl.principal);
        let resource = resource::read(acl.resource.get_ref());
        let Some(resource) = self.plan.check(&self.plan.place("acls", subject, &acl.resource), resource)
        else {
            return;
        };
        let origin = if acl.kafka { Origin::Kafka } else { Origin::Unrecorded };
        let common = Rule {
            subject: subject.clone(),
            resource,
            host: acl.host.clone(),
            origin: origin.into(),
            ..Rule::default()
        };
        let is_known = match common.subject() {
            Subject::User(name) => acl.kafka || self.after.users.contains_key(name),
            Subject::Role(name) => self.after.has_role(name),
            Subject::Everybody => true,
        };
        if !is_known {
            self.plan.report.problem(&place, &"neither the file nor the cluster has this principal");
        }
        if acl.allow.is_empty() && acl.deny.is_empty() {
            self.plan
                .report
                .problem(&place, &"it has no effect; add allow or deny, with a list of operations");
        }

        for (deny, operation) in
            acl.allow.iter().map(|it| (false, it)).chain(acl.deny.iter().map(|it| (true, it)))
        {
            let read = read_operation(operation.get_ref(), common.resource.kind());
            let Some(operation) = self.plan.check(&self.plan.place("acls", subject, operation), read) else {
                continue;
            };
            let rule = Rule { deny, operation: operation.into(), ..common.clone() };
            let change = Change::AddRules(Rules { rules: vec![rule.clone()] });
            if self.stated_rules.insert(rule.clone())
                && !self.existing_rules.contains(&rule)
                && self.plan.check(&place, Access::default().validate(&change, &self.limits)).is_some()
            {
                self.new_rules.push((place.clone(), rule));
            }
        }
    }

    fn add_rules(&mut self) {
        let (denials, grants): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.new_rules).into_iter().partition(|(_, rule)| rule.deny);
        for some in denials.chunks(STEP_RULES_COUNT).chain(grants.chunks(STEP_RULES_COUNT)) {
            let (place, rules) = (&some[0].0, Vec::from_iter(some.iter().map(|(_, rule)| rule.clone())));
            let change = Change::AddRules(Rules { rules: rules.clone() });
            self.plan.check(place, self.after.validate(&change, &self.limits));
            rules.iter().for_each(|rule| self.after.rules.insert(rule.clone()));
            let changes = Vec::from_iter(rules.iter().map(|rule| format!("+ ACL {rule}")));
            self.plan.add(place, StateAction::Rules(rules), changes);
        }
    }
}

//! Finds the roles, users, ACLs and quotas of the cluster that a state file lacks, and removes or reports them.
//!
//! A principal that the file names loses its other ACLs. Other users and ACLs are removed only on request, because a
//! cluster may be described by several files.

use super::StatePlan;
use super::actions::StateAction;
use super::plan_access::{STEP_RULES_COUNT, comparable};
use crate::place::Place;
use mq_broker::BrokerSession;
use mq_broker::access::{Access, AlterUser, Origin, Rule, Subject, User};
use std::collections::BTreeSet;

/// `stated_rules` has the rules of the file, as [`comparable`] gives them.
pub(super) fn plan(
    plan: &mut StatePlan<'_>,
    session: &BrokerSession,
    before: &Access,
    stated_rules: &BTreeSet<Rule>,
) {
    let file = plan.file;
    let principals = BTreeSet::from_iter(file.acls.iter().map(|acl| acl.principal.get_ref().as_str()));

    for role in &before.roles {
        if !plan.has("roles", role) {
            plan.report.not_listed(&format_args!("role {role}"));
        }
    }
    for (name, user) in &before.users {
        // A placeholder without a quota is nothing but its ACLs.
        if plan.has("users", name) || (user.is_placeholder() && user.quota.is_none()) {
            continue;
        }
        if !plan.options.prunes {
            plan.report.not_listed(&format_args!("user {name}"));
        } else if principals.contains(name.as_str()) {
            let problem =
                "the file has ACLs for it, but no entry in [[users]]; add the entry, or remove the ACLs";
            plan.report.problem(&format_args!("user {name:?}"), &problem);
        } else if session.session().logged_in_user() == Some(name) {
            let problem = "it applies the file and would be deleted; add it to the file, or log in as another administrator";
            plan.report.problem(&format_args!("user {name:?}"), &problem);
        } else {
            delete_user(plan, name, user);
        }
    }
    plan_rules(plan, before, stated_rules, &principals);
    if let (None, Some(quota)) = (&file.default_quota, before.default_quota) {
        plan.report.not_listed(&format_args!("default quota: {quota}"));
    }
}

fn delete_user(plan: &mut StatePlan<'_>, name: &str, user: &User) {
    let place = Place::of_file("users");
    if user.password.is_some() || !user.roles.is_empty() {
        let alter = AlterUser {
            name: name.to_owned(),
            remove_password: true,
            revoke: user.roles.clone(),
            ..AlterUser::default()
        };
        plan.add(&place, StateAction::DisableUser(alter), []);
    }
    plan.add(&place, StateAction::DeleteUser(name.to_owned()), [format!("- user {name}")]);
}

fn plan_rules(
    plan: &mut StatePlan<'_>,
    before: &Access,
    stated: &BTreeSet<Rule>,
    principals: &BTreeSet<&str>,
) {
    let mut removed = Vec::new();
    for rule in before.rules.iter().filter(|rule| !stated.contains(&comparable(rule))) {
        let is_declared = match rule.subject() {
            Subject::User(name) => plan.has("users", name),
            Subject::Role(name) => plan.has("roles", name),
            Subject::Everybody => false,
        };
        if is_declared || principals.contains(rule.subject.as_str()) || plan.options.prunes {
            removed.push(rule.clone());
        } else {
            plan.report.not_listed(&format_args!("ACL {rule}"));
        }
    }
    // A removal takes a rule with all its origins, so a second step for the same rule would fail.
    removed.dedup_by_key(|rule| with_origin(rule, Origin::Unrecorded));

    let (denials, grants): (Vec<_>, Vec<_>) = removed.into_iter().partition(|rule| rule.deny);
    for some in grants.chunks(STEP_RULES_COUNT).chain(denials.chunks(STEP_RULES_COUNT)) {
        let twins =
            some.iter().flat_map(|rule| [Origin::Unrecorded, Origin::Kafka].map(|it| with_origin(rule, it)));
        let restored = Vec::from_iter(twins.filter(|twin| stated.contains(twin)));
        let changes = some.iter().map(|rule| {
            let semantics = if rule.origin() == Origin::Kafka { " (Kafka's semantics)" } else { "" };
            format!("- ACL {rule}{semantics}")
        });
        plan.add(
            &Place::of_file("acls"),
            StateAction::RemoveRules { removed: some.to_vec(), restored },
            changes,
        );
    }
}

fn with_origin(rule: &Rule, origin: Origin) -> Rule {
    Rule { origin: origin.into(), ..rule.clone() }
}

//! `mqctl acl`.

use mq_client::v1;
use mq_types::printable::printable;

use super::auth::{call, report};
use crate::{
    cli::access::{AclExplain, Effect, Rules},
    exit::usage,
    json::access as json,
    output::yes_or_no,
    rule::{operation_text, resource_text, rule_text},
    session::Session,
    table::{Table, or_dash},
};

pub(super) async fn add(session: &Session, effect: Effect, args: &Rules) -> anyhow::Result<()> {
    let rules = rules(effect, args);
    let request = v1::AddRulesRequest { rules: rules.clone(), validate_only: args.change.dry_run };
    call(session, session.client.add_rules(request)).await?;
    report(session, args.change, &lines("added", &rules), &lines("would add", &rules))
}

pub(super) async fn remove(session: &Session, effect: Effect, args: &Rules) -> anyhow::Result<()> {
    let rules = rules(effect, args);
    let request = v1::RemoveRulesRequest { rules: rules.clone(), validate_only: args.change.dry_run };
    call(session, session.client.remove_rules(request)).await?;
    report(session, args.change, &lines("removed", &rules), &lines("would remove", &rules))
}

fn rules(effect: Effect, args: &Rules) -> Vec<v1::Rule> {
    let rule = |resource: &v1::Resource, operation: &v1::Operation| v1::Rule {
        subject: args.subject.clone(),
        deny: effect == Effect::Deny,
        operation: (*operation).into(),
        resource: Some(resource.clone()),
        host: args.host.clone().unwrap_or_default(),
        built_in: false,
    };
    args.resources
        .iter()
        .flat_map(|on| args.operations.iter().map(move |operation| rule(on, operation)))
        .collect()
}

fn lines(verb: &str, rules: &[v1::Rule]) -> String {
    Vec::from_iter(rules.iter().map(|rule| format!("{verb}: {}", rule_text(rule.clone())))).join("\n")
}

pub(super) async fn list(session: &Session, subject: Option<String>) -> anyhow::Result<()> {
    let mut access = call(session, session.client.describe_access()).await?;
    if let Some(subject) = subject {
        let user = access.users.iter().find(|user| user.name == subject);
        let is_role = access.roles.iter().any(|role| subject.strip_prefix("role:") == Some(&role.name));
        if user.is_none() && !is_role && subject != "*" {
            return Err(usage(format!("{subject:?} is neither a user nor role:NAME of a role that exists")));
        }
        let roles = user.iter().flat_map(|user| &user.roles).map(|role| format!("role:{role}"));
        let subjects = Vec::from_iter(roles.chain([subject.clone(), "*".to_owned()]));
        access.rules.retain(|rule| subjects.contains(&rule.subject));
    }
    let rules = Vec::from_iter(access.rules.into_iter().map(json::Rule::from));
    session.output.print(&rules, |_| {
        Table::of(&rules)
            .column("EFFECT", |rule| rule.effect)
            .column("SUBJECT", |rule| &rule.subject)
            .column("OPERATION", |rule| rule.operation)
            .column("RESOURCE", |rule| &rule.resource)
            .column("HOST", |rule| or_dash(rule.host.as_ref()))
            .column("BUILT-IN", |rule| yes_or_no(rule.built_in))
            .text()
    })
}

pub(super) async fn explain(session: &Session, args: AclExplain) -> anyhow::Result<()> {
    let what = format!("{} {}", operation_text(args.operation), resource_text(&args.resource));
    let request = v1::ExplainAccessRequest {
        user: args.name.clone(),
        operation: args.operation.into(),
        resource: Some(args.resource),
        host: args.host.unwrap_or_default(),
    };
    let v1::ExplainAccessResponse { allowed, rule } =
        call(session, session.client.explain_access(request)).await?;
    session.output.print(&json::Explanation { allowed, rule: rule.clone().map(json::Rule::from) }, |_| {
        let why = rule.map_or("no rule allows it".to_owned(), |rule| {
            format!("by the rule {}", printable(&rule_text(rule)))
        });
        format!("{} {} {what}: {why}", args.name, if allowed { "may" } else { "may not" })
    })
}

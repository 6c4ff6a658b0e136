//! Rules and resources as text, in the form that `mqctl acl` takes.

use mq_client::v1::{Resource, ResourceType, Rule};
pub use mqctl_args::rule::{operation, operation_text, resource};

/// A resource as [`resource`] reads it.
pub fn resource_text(resource: &Resource) -> String {
    let rest = if resource.prefix { "*" } else { "" };
    match resource.r#type() {
        ResourceType::Topic => format!("topic:{}{rest}", resource.name),
        ResourceType::Group => format!("group:{}{rest}", resource.name),
        ResourceType::Transaction => format!("transaction:{}{rest}", resource.name),
        ResourceType::Cluster => "cluster".to_owned(),
        ResourceType::Unspecified => "unknown".to_owned(),
    }
}

/// A rule as `mqctl acl` takes it.
pub fn rule_text(rule: Rule) -> String {
    let rule = crate::json::access::Rule::from(rule);
    let host = rule.host.map(|host| format!(" --host {host}")).unwrap_or_default();
    format!("{} {} {} {}{host}", rule.effect, rule.subject, rule.operation, rule.resource)
}

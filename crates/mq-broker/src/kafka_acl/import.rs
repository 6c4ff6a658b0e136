//! Decides which ACLs of a Kafka cluster become rules.
//!
//! Skipping a deny ACL would widen the allow ACLs that it restricts, so those are skipped with it. An ACL is also skipped if
//! mq would read it more generously than Kafka does.

use super::{ALLOW, Acl, LITERAL, OPERATIONS, PREFIXED, RESOURCE_TYPES, WILDCARD, from_kafka, to_rule};
use mq_model::access::{
    Access, AccessLimits, Change, Operation, Origin, Resource, ResourceType, Rule, Rules,
};
use mq_model::image::Image;
use std::collections::BTreeSet;

/// What becomes of a list of ACLs.
#[derive(Debug, Default)]
pub struct Import {
    /// The new rules. Denials come first, so that an interrupted import allows no more than a complete one.
    pub added: Vec<Rule>,
    /// How many of the ACLs the cluster already has.
    pub existing_count: usize,
    /// The index of each ACL that is not imported, with the reason.
    pub skipped: Vec<(usize, String)>,
    /// The cluster's rules with Kafka's semantics that are not in the list. An import never removes them, because they may
    /// come from another Kafka cluster or from Kafka's tools.
    pub unmatched: Vec<Rule>,
}

impl Import {
    pub(crate) fn plan(image: &Image, acls: &[Acl]) -> Import {
        let mut import = Import::default();
        let mut rules = Vec::new();
        for (index, acl) in acls.iter().enumerate() {
            match equivalent_rule(acl) {
                Ok(rule) => rules.push((index, rule)),
                Err(reason) => import.skipped.push((index, reason)),
            }
        }

        let listed = BTreeSet::from_iter(rules.iter().map(|(_, rule)| rule));
        let imported = image.access.rules.iter().filter(|rule| rule.origin() == Origin::Kafka);
        import.unmatched = imported.filter(|rule| !listed.contains(rule)).cloned().collect();

        let skipped = import.skipped.iter().map(|(index, _)| &acls[*index]);
        let lost_denials = Vec::from_iter(skipped.filter(|acl| acl.permission_type != ALLOW));
        let existing = BTreeSet::from_iter(image.access.rules.iter());
        for (index, rule) in rules {
            let is_widened = !rule.deny && lost_denials.iter().any(|denial| may_restrict(denial, &rule));
            let exists = existing.contains(&rule);
            if is_widened {
                let advice = if exists {
                    "; mq already has this ACL, so review it and consider removing it"
                } else {
                    ""
                };
                import
                    .skipped
                    .push((index, format!("a deny ACL that was not copied may restrict it{advice}")));
            } else if exists {
                import.existing_count += 1;
            } else {
                import.added.push(rule);
            }
        }
        import.added.sort_by_key(|rule| !rule.deny);
        import
    }
}

fn equivalent_rule(acl: &Acl) -> Result<Rule, String> {
    // A role or a group in Kafka has other members than the role of that name in mq.
    if !acl.principal.starts_with("User:") {
        return Err("only principals of the type User are supported".to_owned());
    }
    let rule = to_rule(acl.clone())?;
    if rule.resource.host_and_name().is_some() {
        return Err("a topic name with a slash would refer to a virtual host in mq".to_owned());
    }
    if !rule.deny && rule.host.contains('/') {
        return Err("mq would allow a whole network, whereas Kafka may compare the host as text".to_owned());
    }
    if !rule.deny && rule.subject == "ANONYMOUS" {
        return Err("mq requires authentication when it enforces ACLs".to_owned());
    }

    // The cluster's limits are not checked here: they fail the import instead of skipping an ACL.
    let change = Change::AddRules(Rules { rules: vec![rule.clone()] });
    Access::default().validate(&change, &AccessLimits::default()).map_err(|error| error.to_string())?;
    Ok(rule)
}

/// Whether some request may match both the denial and the rule. Hosts are assumed to overlap.
fn may_restrict(denial: &Acl, allowed: &Rule) -> bool {
    let kind = allowed.resource.kind();
    let denied = from_kafka(&OPERATIONS, denial.operation);
    let is_contested = |asked: &Operation| {
        allowed.covers(*asked) && (denied == Some(Operation::All) || denied == Some(*asked))
    };
    // Any user may belong to a principal of another type.
    let may_be_subject =
        |user: &str| user == WILDCARD || allowed.subject == WILDCARD || allowed.subject == user;

    from_kafka(&RESOURCE_TYPES, denial.resource_type) == Some(kind)
        && denial.principal.strip_prefix("User:").is_none_or(may_be_subject)
        && names_overlap(denial, &allowed.resource)
        && kind.operations().iter().any(is_contested)
}

fn names_overlap(denial: &Acl, allowed: &Resource) -> bool {
    let name = &denial.resource_name;
    let is_allowed = *name == allowed.name || (allowed.is_prefix && name.starts_with(&allowed.name));
    match denial.resource_pattern_type {
        _ if allowed.kind() == ResourceType::Cluster => true,
        LITERAL => is_allowed || name == WILDCARD,
        PREFIXED => is_allowed || allowed.name.starts_with(name),
        _ => true,
    }
}

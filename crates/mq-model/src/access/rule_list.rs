//! The rules of a cluster, kept by subject, so that a change copies and compiles only those of its subjects.

use super::{Resource, Rule, Subject};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// Rules in their order. Copies share the rules of each subject until these change.
///
/// Rules that differ only in their origin are one rule to clients, who cannot see origins. All are kept, because
/// replacing one with another could take away a permission or a denial that it implies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuleList {
    /// By [`Rule::subject`]. Each list is sorted, and none is empty.
    by_subject: BTreeMap<Arc<str>, Arc<Vec<Rule>>>,
}

impl RuleList {
    /// All rules, in order.
    pub fn iter(&self) -> impl Iterator<Item = &Rule> {
        self.by_subject.values().flat_map(|rules| rules.iter())
    }

    /// The rules of each subject that has any.
    pub fn by_subject(&self) -> &BTreeMap<Arc<str>, Arc<Vec<Rule>>> {
        &self.by_subject
    }

    /// The rules as clients see them: one of those that differ only in their origin.
    pub fn distinct(&self) -> impl Iterator<Item = &Rule> {
        let lists = self.by_subject.values();
        lists
            .flat_map(|rules| rules.chunk_by(|one, next| identity(one) == identity(next)))
            .map(|same| &same[0])
    }

    pub(super) fn contains(&self, rule: &Rule) -> bool {
        self.by_subject.get(rule.subject.as_str()).is_some_and(|rules| !positions(rules, rule).is_empty())
    }

    /// Adds `rule`, unless the list has it. The caller has validated it.
    pub fn insert(&mut self, rule: Rule) {
        let rules = self.by_subject.entry(rule.subject.as_str().into()).or_default();
        if let Err(at) = rules.binary_search(&rule) {
            Arc::make_mut(rules).insert(at, rule);
        }
    }

    pub(super) fn remove(&mut self, rule: &Rule) {
        let Some(rules) = self.by_subject.get_mut(rule.subject.as_str()) else { return };
        let found = positions(rules, rule);
        if !found.is_empty() {
            Arc::make_mut(rules).drain(found);
        }
        if rules.is_empty() {
            self.by_subject.remove(rule.subject.as_str());
        }
    }

    pub(super) fn remove_subject(&mut self, subject: Subject<'_>) {
        self.by_subject.retain(|_, rules| rules[0].subject() != subject);
    }
}

/// The fields that tell one subject's rules apart for clients, in the order by which rules are sorted.
fn identity(rule: &Rule) -> (&Resource, i32, bool, &str) {
    (&rule.resource, rule.operation, rule.deny, &rule.host)
}

/// Where the sorted rules of a subject have this rule, with any origin.
fn positions(rules: &[Rule], rule: &Rule) -> Range<usize> {
    let start = rules.partition_point(|other| identity(other) < identity(rule));
    let end = rules.partition_point(|other| identity(other) <= identity(rule));
    start..end
}

impl FromIterator<Rule> for RuleList {
    fn from_iter<I: IntoIterator<Item = Rule>>(rules: I) -> RuleList {
        let mut list = RuleList::default();
        rules.into_iter().for_each(|rule| list.insert(rule));
        list
    }
}

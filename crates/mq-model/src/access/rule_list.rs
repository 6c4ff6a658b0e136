//! The rules of a cluster, kept by subject, so that a change copies and compiles only those of its subjects.

use super::{Rule, Subject};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Rules in their order. Copies share the rules of each subject until these change.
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

    pub(super) fn count(&self) -> usize {
        self.by_subject.values().map(|rules| rules.len()).sum()
    }

    pub(super) fn contains(&self, rule: &Rule) -> bool {
        self.by_subject.get(rule.subject.as_str()).is_some_and(|rules| rules.binary_search(rule).is_ok())
    }

    pub(super) fn insert(&mut self, rule: Rule) {
        let rules = self.by_subject.entry(rule.subject.as_str().into()).or_default();
        if let Err(at) = rules.binary_search(&rule) {
            Arc::make_mut(rules).insert(at, rule);
        }
    }

    pub(super) fn remove(&mut self, rule: &Rule) {
        let Some(rules) = self.by_subject.get_mut(rule.subject.as_str()) else { return };
        if let Ok(at) = rules.binary_search(rule) {
            Arc::make_mut(rules).remove(at);
        }
        if rules.is_empty() {
            self.by_subject.remove(rule.subject.as_str());
        }
    }

    pub(super) fn remove_subject(&mut self, subject: Subject<'_>) {
        self.by_subject.retain(|_, rules| rules[0].subject() != subject);
    }
}

impl FromIterator<Rule> for RuleList {
    fn from_iter<I: IntoIterator<Item = Rule>>(rules: I) -> RuleList {
        let mut list = RuleList::default();
        rules.into_iter().for_each(|rule| list.insert(rule));
        list
    }
}

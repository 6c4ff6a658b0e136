//! The policies of a virtual host, and which of them applies to a name.

use super::ByName;
use crate::amqp::PolicyTarget;
use crate::image::Policy;
use crate::pattern::PartialPattern;
use imbl::OrdMap;
use std::ops::Deref;
use std::sync::Arc;

/// Policies by name. Copies share the compiled patterns.
#[derive(Clone, Debug, Default)]
pub struct Policies {
    stored: ByName<Policy>,
    patterns: OrdMap<String, Arc<PartialPattern>>,
}

impl PartialEq for Policies {
    fn eq(&self, other: &Policies) -> bool {
        self.stored == other.stored
    }
}

impl Eq for Policies {}

impl Deref for Policies {
    type Target = ByName<Policy>;

    fn deref(&self) -> &Self::Target {
        &self.stored
    }
}

impl Policies {
    /// Adds a policy, or replaces it.
    pub fn insert(&mut self, name: String, policy: Policy) {
        self.remove(&name);
        if let Some(pattern) = PartialPattern::stored(&policy.pattern) {
            self.patterns.insert(name.clone(), Arc::new(pattern));
        }
        self.stored.insert(name, policy);
    }

    /// Removes the policy with this name, if there is one.
    pub fn remove(&mut self, name: &str) {
        self.stored.remove(name);
        self.patterns.remove(name);
    }

    /// Whether the pattern of a policy matches the name of a queue or an exchange.
    pub fn matches(&self, policy: &str, name: &str) -> bool {
        self.patterns.get(policy).is_some_and(|pattern| pattern.matches(name))
    }

    /// The policy for a queue or an exchange, with its name: of those with the highest priority, the first by name.
    pub fn applying_to(&self, name: &str, target: PolicyTarget) -> Option<(&str, &Policy)> {
        let matching = self.patterns.iter().filter(|(_, pattern)| pattern.matches(name));
        let policies = matching.map(|(policy, _)| (policy.as_str(), &self.stored[policy]));
        let applicable = policies.filter(|(_, policy)| policy.is_for(target));
        applicable.min_by_key(|(_, policy)| std::cmp::Reverse(policy.priority))
    }
}

impl FromIterator<(String, Policy)> for Policies {
    fn from_iter<I: IntoIterator<Item = (String, Policy)>>(all: I) -> Policies {
        let mut policies = Policies::default();
        all.into_iter().for_each(|(name, policy)| policies.insert(name, policy));
        policies
    }
}

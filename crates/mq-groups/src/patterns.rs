//! Compiles the patterns of subscriptions, and remembers which names of topics each one matches.
//!
//! The partitions of the coordinator's shard wait meanwhile. So the work is counted in *steps*, and what does not fit into
//! a [`Budget`] is left for a later one. A step is a byte of a name that is matched against a small pattern.

use crate::validate::PATTERN_BYTES_MAX;
use mq_model::image::Image;
use mq_model::pattern::{compile_whole, may_fold_unicode};
use mq_types::Index;
use regex::bytes::Regex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The steps of one budget: about 4,000 usual names, or 50 usual compilations.
const BUDGET_STEPS: usize = 128 << 10;
/// How large a small pattern is when it is compiled, in bytes.
const SMALL_BYTES: usize = 2 << 10;
/// The sizes that are tried in turn, as multiples of a small pattern. The worst time for a byte grows with the size.
const WEIGHTS: [usize; 3] = [1, 4, 16];
/// What it costs to compile a small pattern, and to parse one byte of any.
const COMPILE_STEPS: usize = 2_048;
const PARSE_STEPS_PER_BYTE: usize = 8;
/// Names and patterns that are not in use are forgotten when there are so many more of them than of the others.
const UNUSED_MAX_COUNT: usize = 256;

/// How much work on patterns may still be done. The last piece of work may exceed it.
pub(crate) struct Budget {
    steps_left: usize,
}

impl Default for Budget {
    fn default() -> Budget {
        Budget { steps_left: BUDGET_STEPS }
    }
}

impl Budget {
    pub(crate) fn is_spent(&self) -> bool {
        self.steps_left == 0
    }

    fn spend(&mut self, steps: usize) {
        self.steps_left = self.steps_left.saturating_sub(steps);
    }
}

/// Compiles a pattern for whole names, which are ASCII. Returns it with its weight.
fn compile(pattern: &str, budget: &mut Budget) -> Result<(Regex, usize), regex::Error> {
    let mut attempt = |weight: usize| {
        budget.spend(weight * COMPILE_STEPS + pattern.len() * PARSE_STEPS_PER_BYTE);
        compile_whole(pattern, false, weight * SMALL_BYTES).map(|regex| (regex, weight))
    };
    let [smaller @ .., largest] = WEIGHTS;
    for weight in smaller {
        match attempt(weight) {
            Err(regex::Error::CompiledTooBig(_)) => {}
            outcome => return outcome,
        }
    }
    attempt(largest)
}

/// Which of the first `names_count` names a pattern matches. The compiled pattern is not kept: its cache grows to megabytes.
#[derive(Default)]
struct Matches {
    names_count: usize,
    bits: Vec<u64>,
}

impl Matches {
    fn push(&mut self, is_match: bool) {
        self.bits.resize(self.names_count / 64 + 1, 0);
        self.bits[self.names_count / 64] |= u64::from(is_match) << (self.names_count % 64);
        self.names_count += 1;
    }

    fn has(&self, position: usize) -> bool {
        (self.bits[position / 64] >> (position % 64)) & 1 == 1
    }
}

/// What a coordinator's leader has found out about patterns, for all its groups.
#[derive(Default)]
pub(crate) struct Patterns {
    /// The names of topics in the order in which they were first seen, so that a pattern is matched only against new ones.
    /// Some of these topics are gone.
    names: Vec<Arc<str>>,
    known_names: BTreeSet<Arc<str>>,
    /// The revision of the newest image whose names are known.
    revision: Option<Index>,
    matches: BTreeMap<String, Matches>,
    /// How many patterns were in use when the others were last forgotten.
    used_count: usize,
}

impl Patterns {
    /// Whether a pattern is remembered, so that [`Patterns::add`] is not needed.
    pub(crate) fn contains(&self, pattern: &str) -> bool {
        self.matches.contains_key(pattern)
    }

    /// Remembers a pattern, or says why it cannot be used.
    pub(crate) fn add(&mut self, pattern: &str, budget: &mut Budget) -> Result<(), String> {
        if may_fold_unicode(pattern) {
            return Err("it has both flags i and u; leave out u, since names of topics are ASCII".to_owned());
        }
        compile(pattern, budget).map_err(|error| error.to_string())?;
        self.matches.entry(pattern.to_owned()).or_default();
        Ok(())
    }

    /// Matches these patterns against the names that they have not seen. Returns false if the budget was too small.
    pub(crate) fn catch_up(&mut self, patterns: &BTreeSet<&str>, image: &Image, budget: &mut Budget) -> bool {
        if !patterns.is_empty() && self.revision.replace(image.revision) != Some(image.revision) {
            self.learn_names(image.names.keys());
        }
        patterns.iter().all(|pattern| self.match_new_names(pattern, budget))
    }

    fn learn_names<'a>(&mut self, present: impl ExactSizeIterator<Item = &'a String>) {
        if self.names.len() > 2 * present.len() + UNUSED_MAX_COUNT {
            self.names.clear();
            self.known_names.clear();
            self.matches.values_mut().for_each(|matches| *matches = Matches::default());
        }
        for name in present {
            if !self.known_names.contains(name.as_str()) {
                let name = Arc::<str>::from(name.as_str());
                self.known_names.insert(Arc::clone(&name));
                self.names.push(name);
            }
        }
    }

    fn match_new_names(&mut self, pattern: &str, budget: &mut Budget) -> bool {
        let matches = self.matches.entry(pattern.to_owned()).or_default();
        if matches.names_count < self.names.len() && !budget.is_spent() {
            // A stored pattern that this version cannot compile matches nothing.
            let compiled = compile(pattern, budget).ok();
            for name in &self.names[matches.names_count..] {
                matches.push(compiled.as_ref().is_some_and(|(regex, _)| regex.is_match(name.as_bytes())));
                budget.spend(compiled.as_ref().map_or(0, |(_, weight)| weight * (name.len() + 1)));
                if budget.is_spent() {
                    break;
                }
            }
        }
        matches.names_count == self.names.len()
    }

    /// The live topics that a pattern matches. No member could read an exclusive queue, which belongs to an AMQP connection.
    pub(crate) fn topics_matching(&self, pattern: &str, image: &Image) -> impl Iterator<Item = &str> {
        self.names_matching(pattern)
            .filter(|name| image.topic(name).is_some_and(|topic| !image.is_unlisted(topic)))
    }

    /// The names that a pattern matches, which must have caught up. Some may be those of topics that are gone.
    fn names_matching(&self, pattern: &str) -> impl Iterator<Item = &str> {
        let matches = &self.matches[pattern];
        assert_eq!(
            matches.names_count,
            self.names.len(),
            "a pattern is used only when it has seen all names"
        );
        self.names.iter().enumerate().filter(|(at, _)| matches.has(*at)).map(|(_, name)| &**name)
    }

    /// Forgets the patterns that no group uses, if there may be many.
    pub(crate) fn forget_unused<'a>(&mut self, used: impl Iterator<Item = &'a str>) {
        if self.matches.len() > 2 * self.used_count + UNUSED_MAX_COUNT {
            let used = BTreeSet::from_iter(used);
            self.matches.retain(|pattern, _| used.contains(pattern.as_str()));
            self.used_count = used.len();
        }
    }
}

/// Matches patterns outside a coordinator, with the same results and in the same portions.
#[derive(Default)]
pub struct PatternMatcher(Patterns);

impl PatternMatcher {
    /// Does one portion of the work. Returns the sorted names of the matching topics, or `None` if work remains. A
    /// pattern that coordinators refuse matches nothing.
    pub fn advance(&mut self, pattern: &str, image: &Image) -> Option<Vec<String>> {
        let patterns = &mut self.0;
        let budget = &mut Budget::default();
        patterns.forget_unused(std::iter::once(pattern));
        if pattern.len() > PATTERN_BYTES_MAX
            || !patterns.contains(pattern) && patterns.add(pattern, budget).is_err()
        {
            return Some(Vec::new());
        }
        if !patterns.catch_up(&BTreeSet::from([pattern]), image, budget) {
            return None;
        }

        let mut names = Vec::from_iter(patterns.topics_matching(pattern, image).map(str::to_owned));
        names.sort_unstable();
        Some(names)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many budgets it takes to match a pattern against all names.
    fn budgets_count(patterns: &mut Patterns, pattern: &str) -> usize {
        (1..1_000).find(|_| patterns.match_new_names(pattern, &mut Budget::default())).expect("it gets on")
    }

    fn names(numbers: std::ops::Range<usize>) -> Vec<String> {
        numbers.map(|number| format!("orders-{number:024}")).collect()
    }

    #[test]
    fn a_pattern_is_matched_in_portions_and_against_each_name_once() {
        let mut patterns = Patterns::default();
        patterns.learn_names(names(0..5_000).iter());
        assert_eq!(budgets_count(&mut patterns, "orders-0*77"), 2);
        patterns.learn_names(names(0..5_001).iter());
        assert_eq!(budgets_count(&mut patterns, "orders-0*77"), 1);
        assert_eq!(Vec::from_iter(patterns.names_matching("orders-0*77")), names(77..78));
        assert!(
            budgets_count(&mut patterns, "orders-0*77|x{400}") > 16,
            "a large pattern gets small portions"
        );
    }

    #[test]
    fn names_and_patterns_that_are_gone_are_forgotten() {
        let mut patterns = Patterns::default();
        for number in 0..600 {
            patterns.learn_names(names(number..number + 1).iter());
            patterns.matches.entry(number.to_string()).or_default();
            patterns.forget_unused(["orders.*"].into_iter());
            if number % 100 == 99 {
                budgets_count(&mut patterns, "orders.*");
                assert_eq!(
                    patterns.names_matching("orders.*").last(),
                    Some(names(number..number + 1)[0].as_str())
                );
            }
        }
        assert!(patterns.names.len() < 300 && patterns.matches.len() < 300);
    }

    #[test]
    fn only_both_flags_together_fold_unicode() {
        for pattern in [r"(?iu)\pL", r"(?i)a(?su-m:b)", "(?x)( ?u)( ?i)"] {
            assert!(may_fold_unicode(pattern), "{pattern}");
        }
        for pattern in ["(?i)iu", r"(?u)\d", "(?i-u)a", "colou?r"] {
            assert!(!may_fold_unicode(pattern), "{pattern}");
        }
    }
}

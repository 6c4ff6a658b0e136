//! Decides about the properties that no translation has taken: each is harmless, or stops the start.

use super::properties::{Properties, normalized};
use super::translation::{Need, Translation};
use regex::Regex;

/// The values with which a property asks for nothing.
pub(super) const OFF: &[&str] = &["false", "no", "none"];

/// What to do about some properties.
pub(super) struct Rule {
    /// The names, separated by white space. `*` stands for any text.
    pub(super) names: &'static str,
    pub(super) verdict: Verdict,
}

/// The effect of a property on the start.
pub(super) enum Verdict {
    /// The property affects neither data, topology nor access in mq.
    Harmless,
    /// Unless it is off, the property needs a feature of mq's own configuration.
    Needs(Need),
    /// The property stops the start, except with the values that describe mq's behaviour.
    Refused { unless: &'static [&'static str], why: &'static str },
}

impl Rule {
    fn pattern(&self) -> Regex {
        let name = |name| regex::escape(&normalized(name)).replace(r"\*", ".*");
        let names = Vec::from_iter(self.names.split_whitespace().map(name));
        Regex::new(&format!("^(?:{})$", names.join("|"))).expect("escaped names are a valid pattern")
    }
}

/// Applies to each property the first rule that names it. A property without a rule stops the start, because it may be a
/// misspelled or newer one that affects data or access.
pub(super) fn judge(translation: &mut Translation<'_>, mut properties: Properties, rules: &[Rule]) {
    for rule in rules {
        if properties.is_empty() {
            return;
        }
        let pattern = rule.pattern();
        for property in properties.take_all(|name| pattern.is_match(name)).into_values() {
            let is_among = |values: &[&str]| values.iter().any(|it| it.eq_ignore_ascii_case(property.text()));
            match rule.verdict {
                Verdict::Needs(need) if !is_among(OFF) => translation.require(&property.origin, need),
                Verdict::Refused { unless, why } if !is_among(unless) => {
                    translation.refuse(&property.origin, why);
                }
                _ => {}
            }
        }
    }

    for property in properties.take_all(|_| true).into_values() {
        let why =
            "is unknown to mq, and could affect data, topology or access; correct its name, or remove it";
        translation.refuse(&property.origin, why);
    }
}

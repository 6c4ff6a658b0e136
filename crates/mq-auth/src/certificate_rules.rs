//! Which user a client certificate stands for, by rules like those of Kafka's `ssl.principal.mapping.rules`.

use mq_model::access::{Access, Origin};
use mq_tls::Certificate;
use regex::Regex;
use std::str::FromStr;
use std::sync::LazyLock;

/// One rule, and the comma after it. In a pattern or a replacement, a slash is written `\/`.
static RULE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"^\s*(?:DEFAULT|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,|$)")
        .expect("it is valid")
});
static GROUP_NUMBER: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\$([0-9]+)").expect("it is valid"));

/// Rules, separated by commas, of which the first that matches decides. Without any, the user is the common name.
///
/// `RULE:PATTERN/REPLACEMENT/` matches the whole subject (`CN=alice,O=Example`) or a whole alternative name
/// (`URI:spiffe://example/alice`). `L` or `U` after it changes the result's case. `DEFAULT` gives the whole subject.
#[derive(Clone, Debug, Default)]
pub struct CertificateRules(Vec<Rule>);

#[derive(Clone, Debug)]
struct Rule {
    pattern: Regex,
    replacement: String,
    change_case: fn(&str) -> String,
}

/// A text is not a list of rules.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}; expected rules such as \"RULE:CN=([^,]+),OU=apps/$1/L,DEFAULT\"")]
pub struct InvalidRule(String);

impl FromStr for CertificateRules {
    type Err = InvalidRule;

    fn from_str(mut text: &str) -> Result<CertificateRules, InvalidRule> {
        let mut rules = Vec::new();
        while !text.trim().is_empty() {
            let found = RULE.captures(text).ok_or_else(|| InvalidRule(format!("{text:?} is not a rule")))?;
            let part =
                |number, default| found.get(number).map_or(default, |part| part.as_str()).replace(r"\/", "/");
            let pattern = part(1, ".*");
            // The pattern must compile alone first. Otherwise a closing bracket too many in it would close the group.
            let pattern = Regex::new(&pattern).and_then(|_| Regex::new(&format!("^(?:{pattern})$")));
            rules.push(Rule {
                pattern: pattern.map_err(|error| InvalidRule(error.to_string()))?,
                // Without braces, `$1_x` would name the group "1_x".
                replacement: GROUP_NUMBER.replace_all(&part(2, "$0"), "$${$1}").into_owned(),
                change_case: match part(3, "").as_str() {
                    "L" => str::to_lowercase,
                    "U" => str::to_uppercase,
                    _ => str::to_owned,
                },
            });
            text = &text[found[0].len()..];
        }
        Ok(CertificateRules(rules))
    }
}

impl CertificateRules {
    /// The same as [`CertificateRules::user_of`], with a fallback for ACLs from Kafka, whose default principal is the
    /// whole subject. The common name takes precedence, so that such an ACL changes no working client's identity.
    pub(crate) fn user_among(&self, access: &Access, certificate: &Certificate) -> Option<String> {
        let user = self.user_of(certificate);
        let is_known = user.as_ref().is_some_and(|user| access.accepts_certificates_of(user));
        if self.0.is_empty() && !is_known && access.has_kafka_grant(&certificate.subject) {
            return Some(certificate.subject.clone());
        }
        user
    }

    /// Whether logging in by the common name would evade a Kafka ACL that denies the whole subject something. Explicit
    /// rules define the principal as they do in Kafka, so they evade nothing.
    pub(crate) fn evades_denial(&self, access: &Access, user: &str, subject: &str) -> bool {
        let mut rules = access.rules.by_subject().get(subject).into_iter().flat_map(|rules| rules.iter());
        self.0.is_empty() && user != subject && rules.any(|rule| rule.deny && rule.origin() == Origin::Kafka)
    }

    /// The name of the user; `None`: no rule matches.
    pub fn user_of(&self, certificate: &Certificate) -> Option<String> {
        if self.0.is_empty() {
            return certificate.common_name.clone();
        }
        self.0.iter().find_map(|rule| {
            let mut names = std::iter::once(&certificate.subject).chain(&certificate.alternative_names);
            let name = names.find(|name| rule.pattern.is_match(name))?;
            Some((rule.change_case)(&rule.pattern.replace(name, &rule.replacement)))
        })
    }
}

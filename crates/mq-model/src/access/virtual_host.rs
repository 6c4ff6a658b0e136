//! How a rule names the queues and exchanges of one virtual host: `topic:HOST/NAME`.
//!
//! No topic has a slash in its name, so such a rule cannot be taken for one about another host.

use super::{Resource, ResourceType};
use crate::amqp::NAME_BYTES_MAX;

/// The virtual host that rules write as nothing. Its names are also those of the topics that belong to no other host.
pub const DEFAULT_HOST: &str = "/";

impl Resource {
    /// The resource for a queue or an exchange.
    pub fn in_host(host: &str, name: &str) -> Resource {
        let escape = |text: &str| text.replace('%', "%25").replace('/', "%2F").replace('*', "%2A");
        let host = if host == DEFAULT_HOST { "" } else { host };
        let name = format!("{}/{}", escape(host), escape(name));
        Resource { kind: ResourceType::Topic.into(), name, is_prefix: false }
    }

    /// The virtual host that the resource names, and the name or prefix in it. `None`: it names no host.
    pub fn host_and_name(&self) -> Option<(String, String)> {
        let (host, name) = self.name.split_once('/').filter(|_| self.kind() == ResourceType::Topic)?;
        Some((if host.is_empty() { DEFAULT_HOST.to_owned() } else { unescape(host)? }, unescape(name)?))
    }

    /// Checks the name of a topic resource that has a slash.
    pub(super) fn check_host_and_name(&self) -> Result<(), String> {
        let Some((host, name)) = self.host_and_name() else {
            return Err(
                "in HOST/NAME, write %2F for each other slash, %2A for a * and %25 for a %".to_owned()
            );
        };
        let is_valid = |text: &str| text.len() <= NAME_BYTES_MAX && !text.chars().any(char::is_control);
        if !is_valid(&host) || !is_valid(&name) {
            return Err(format!(
                "in HOST/NAME, each has at most {NAME_BYTES_MAX} bytes, and no control characters"
            ));
        }
        if name.is_empty() && !self.is_prefix {
            return Err("the name after the virtual host is missing; HOST/* means all".to_owned());
        }
        Ok(())
    }
}

/// `None`: a character that must be escaped is not. A rule with `team/a/jobs` could be meant for two hosts.
fn unescape(text: &str) -> Option<String> {
    if text.contains(['/', '*']) {
        return None;
    }
    let mut parts = text.split('%');
    let mut plain = parts.next()?.to_owned();
    for part in parts {
        let (code, rest) = part.split_at_checked(2)?;
        plain.push(match code {
            "2F" | "2f" => '/',
            "2A" | "2a" => '*',
            "25" => '%',
            _ => return None,
        });
        plain.push_str(rest);
    }
    Some(plain)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::Operation;

    #[test]
    fn a_host_and_a_name_are_read_as_they_were_written() {
        for (host, name, written) in [
            ("/", "jobs", "/jobs"),
            ("prod.eu", "two words", "prod.eu/two words"),
            ("team/a", "b", "team%2Fa/b"),
            ("team", "a/b", "team/a%2Fb"),
            ("/x", "%2F*", "%2Fx/%252F%2A"),
        ] {
            let resource = Resource::in_host(host, name);
            assert_eq!(resource.name, written);
            assert_eq!(resource.host_and_name(), Some((host.to_owned(), name.to_owned())));
            assert!(resource.validate(Operation::Read).is_ok(), "{written}");
        }
    }

    #[test]
    fn a_name_that_could_be_misread_is_refused() {
        for name in ["team/a/jobs", "/prod/jobs", "*/jobs", "prod/", "prod/100%", "prod/%20", "prod/\n"] {
            let resource = Resource { name: name.to_owned(), ..Resource::default() };
            assert!(resource.validate(Operation::Read).is_err(), "{name}");
        }
    }
}

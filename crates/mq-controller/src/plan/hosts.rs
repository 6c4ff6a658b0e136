//! Checks new virtual hosts and policies. The broker that has the client checks the values in a policy's definition.

use crate::Options;
use crate::rejection::Rejection;
use mq_model::Feature;
use mq_model::amqp::NAME_BYTES_MAX;
use mq_model::api::{Error, invalid};
use mq_model::image::{HostSettings, Policy, Topology};
use mq_model::pattern::PartialPattern;
use mq_types::Level;
use prost::Message;

/// The commands that create a virtual host or a policy, and replace none.
pub const CREATIONS: Feature = Feature { name: "a creation that replaces nothing", level: Level::SIXTEENTH };

/// The advice for a limit that follows from the memory limit.
pub(super) const LIMIT_ADVICE: &str = "delete some, or raise limits.memory_bytes_max if that is below 1 GiB";
/// The description and the tags of a host together, in bytes.
const SETTINGS_BYTES_MAX: usize = 4 << 10;

/// The error for a creation that would replace something of this kind.
pub fn name_in_use(kind: &'static str, name: &str) -> Error {
    Rejection::NameInUse { kind, name: name.to_owned() }.into()
}

/// Checks the name and the settings of a virtual host.
///
/// # Errors
/// The first field that is not valid.
pub fn check_host(name: &str, settings: &HostSettings) -> Result<(), Error> {
    check_name("virtual_host", name)?;
    if !["", "classic", "quorum", "stream"].contains(&&*settings.default_queue_type) {
        return Err(invalid("default_queue_type", "expected classic, quorum or stream"));
    }
    if settings.encoded_len() > SETTINGS_BYTES_MAX {
        return Err(invalid(
            "description",
            format_args!("with the tags it may have {SETTINGS_BYTES_MAX} bytes"),
        ));
    }
    Ok(())
}

/// Checks all of a policy but its definition.
///
/// # Errors
/// The first field that is not valid.
pub fn check_policy(name: &str, policy: &Policy) -> Result<(), Error> {
    check_name("policy", name)?;
    if !Policy::TARGETS.contains(&&*policy.apply_to) {
        return Err(invalid("apply_to", format_args!("expected one of {}", Policy::TARGETS.join(", "))));
    }
    PartialPattern::new(&policy.pattern).map_err(|error| invalid("pattern", error))?;
    Ok(())
}

/// Checks that there may be so many more virtual hosts and policies.
///
/// # Errors
/// The limit that they would exceed.
pub fn check_room(
    topology: &Topology,
    hosts_count: usize,
    policies_count: usize,
    options: &Options,
) -> Result<(), Error> {
    let Options { hosts_max, policies_max, .. } = *options;
    if hosts_count > 0 && topology.hosts.len() + hosts_count > hosts_max {
        return Err(invalid("virtual_host", format_args!("a cluster may have {hosts_max}; {LIMIT_ADVICE}")));
    }
    let held_count: usize = topology.hosts.values().map(|host| host.policies.len()).sum();
    if policies_count > 0 && held_count + policies_count > policies_max {
        return Err(invalid("policy", format_args!("a cluster may have {policies_max}; {LIMIT_ADVICE}")));
    }
    Ok(())
}

fn check_name(field: &'static str, name: &str) -> Result<(), Error> {
    if !(1..=NAME_BYTES_MAX).contains(&name.len()) || name.contains(char::is_control) {
        return Err(invalid(
            field,
            format_args!("a name has 1 to {NAME_BYTES_MAX} bytes, and no control characters"),
        ));
    }
    Ok(())
}

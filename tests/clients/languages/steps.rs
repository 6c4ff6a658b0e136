//! The list of steps. Each gets a running cluster and a topic name of its own, and leaves all brokers running.

use crate::conformance::{
    calls, faults, handlers, hosts, jobs, keys, links, logins, named_jobs, outages, owners, poison,
    schedules, shop,
};
use crate::scene::Scene;
use crate::{examples, packages, stubs};

pub(crate) struct Step {
    pub(crate) name: &'static str,
    pub(crate) run: fn(&mut Scene),
    /// Whether the gate runs the step.
    pub(crate) is_short: bool,
    /// The only language that has this step.
    pub(crate) only_in: Option<&'static str>,
}

const fn short(name: &'static str, run: fn(&mut Scene)) -> Step {
    Step { name, run, is_short: true, only_in: None }
}

const fn long(name: &'static str, run: fn(&mut Scene)) -> Step {
    Step { is_short: false, ..short(name, run) }
}

pub(crate) const STEPS: [Step; 54] = [
    short("create", calls::create),
    short("send", calls::send),
    short("keyed", calls::keyed),
    short("keys", keys::concurrent_calls),
    short("read", calls::read),
    short("errors", calls::errors),
    short("tail", calls::tail),
    short("trimmed", calls::trimmed),
    short("schedules", schedules::calls),
    short("outcomes", handlers::outcomes),
    short("owners", owners::failed_sends),
    short("reports", owners::reports),
    short("signals", jobs::signals),
    short("hold-time", jobs::hold_time),
    short("elsewhere", jobs::elsewhere),
    short("postpone", jobs::postponing),
    short("deadline", jobs::stop_deadline),
    short("job-ids", named_jobs::ids),
    short("job-results", named_jobs::outcomes),
    short("poison", poison::consumer_errors),
    short("large", poison::large_results),
    short("ambient", hosts::ambient_state),
    short("traces", hosts::traces),
    short("bytes", hosts::byte_types),
    short("test-broker", hosts::test_broker),
    short("crowd", hosts::many_workers),
    short("forward", handlers::forward),
    short("lost-send", handlers::lost_send),
    short("sigterm", handlers::sigterm),
    short("scale-out", handlers::scale_out),
    long("hung", handlers::hung),
    short("partition", outages::unavailable_partition),
    short("stalled", owners::stalled_sends),
    short("silent", jobs::silent_broker),
    long("diverted", outages::diverted_dead_letters),
    long("slow-link", links::slow_link),
    long("timeouts", outages::own_timeouts),
    long("standby", outages::switchover),
    short("login", logins::login),
    long("tokens", logins::expiring_tokens),
    short("job-access", named_jobs::permissions),
    short("job-waits", named_jobs::waits),
    short("rolling", faults::rolling_restart),
    long("kills", faults::kills),
    long("reboot", faults::reboot),
    long("paused", faults::paused_broker),
    long("shop", shop::all_troubles),
    long("nginx", faults::nginx),
    short("examples", examples::examples),
    long("failover", examples::failover),
    short("copy", examples::copy),
    short("package", packages::check),
    Step { only_in: Some("Python"), ..short("stubs", stubs::all) },
    Step { only_in: Some("Python"), ..long("oldest", packages::python_with_oldest_libraries) },
];

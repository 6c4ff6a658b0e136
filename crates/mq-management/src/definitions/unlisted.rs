//! Reports the cluster's objects that a file of definitions lacks.
//!
//! None of them is removed. Applications declare queues and bindings too, and would lose messages without them.

use super::plan::Plan;
use super::steps::{Action, NewBinding};
use mq_broker::BrokerSession;
use mq_broker::access::DEFAULT_HOST;
use mq_broker::image::{Binding, Host};
use mq_exchanges::canonical;
use std::collections::BTreeSet;

pub(super) fn report(plan: &mut Plan, session: &BrokerSession) {
    let image = session.image();
    for (name, user) in &image.access.users {
        if !user.is_placeholder() && !plan.has("users", "", name) {
            plan.report.not_listed(&format_args!("user {name}"));
        }
    }

    let bindings = BTreeSet::from_iter(plan.steps.iter().filter_map(|step| match &step.action {
        Action::Binding(binding) => Some((step.host.clone(), as_stored(binding))),
        _ => None,
    }));
    for (name, host) in image.topology.hosts.iter() {
        report_host(plan, name, host, &bindings);
    }
}

fn report_host(plan: &mut Plan, host_name: &str, host: &Host, bindings: &BTreeSet<(String, Binding)>) {
    if host_name != DEFAULT_HOST && !plan.has("vhosts", host_name, "") {
        plan.report.not_listed(&format_args!("virtual host {host_name:?}"));
    }

    let mut check = |section, kind: &str, name: &str| {
        if !plan.has(section, host_name, name) {
            plan.report.not_listed(&format_args!("{kind} {name:?} in {host_name:?}"));
        }
    };
    host.policies.iter().for_each(|(name, _)| check("policies", "policy", name));
    host.exchanges.iter().for_each(|(name, _)| check("exchanges", "exchange", name));
    let lasting = host.queues.iter().filter(|(_, queue)| queue.owner.is_none());
    lasting.for_each(|(name, _)| check("queues", "queue", name));

    for binding in host.bindings.iter().filter(|binding| super::export::is_lasting(host, binding)) {
        if !bindings.contains(&(host_name.to_owned(), Binding::clone(binding))) {
            let Binding { source, destination, key, .. } = &**binding;
            let object = format_args!("binding {key:?} from {source:?} to {destination:?} in {host_name:?}");
            plan.report.not_listed(&object);
        }
    }
}

fn as_stored(binding: &NewBinding) -> Binding {
    Binding {
        source: binding.source.clone(),
        key: binding.key.clone(),
        destination: binding.destination.clone(),
        is_to_exchange: binding.is_to_exchange,
        arguments: canonical(&binding.arguments),
        charged_to: String::new(),
    }
}

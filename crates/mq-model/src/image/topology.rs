//! AMQP's virtual hosts with their exchanges, queues, bindings and policies, as the image keeps them.

pub use bindings::{BindingMap, BindingSet, Bindings};
pub use policies::Policies;
pub use stored::ByName;

use super::{Binding, DeclaredQueue, Exchange, HostSettings, Policy};
use crate::amqp::{NAME_PART_BYTES_MAX, in_topic_name, stored};
use bytes::Bytes;
use imbl::{OrdMap, OrdSet};
use mq_amqp_wire::Table;
use mq_types::TopicId;
use prost::Message;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

mod bindings;
mod policies;
mod stored;

/// Everything that AMQP's clients have declared.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topology {
    /// The virtual hosts that were created or have something in them, by name. Only [`Topology::change_host`] adds and
    /// removes them.
    pub hosts: OrdMap<String, Host>,
    /// The names of the same hosts, by what the names of their topics begin with. Each check of a rule asks for these.
    by_topic_prefix: OrdMap<String, OrdSet<String>>,
}

/// What is declared in one virtual host. Copies share all that has not changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Host {
    /// The exchanges by name, without those that exist from the start.
    pub exchanges: ByName<Exchange>,
    /// The queues by name.
    pub queues: ByName<DeclaredQueue>,
    /// The bindings.
    pub bindings: Bindings,
    /// `None`: nobody has created the host, so clients can open it only if their broker's configuration lists it.
    pub settings: Option<HostSettings>,
    /// The policies.
    pub policies: Policies,
}

impl Binding {
    fn identity(&self) -> (&str, &str, &str, bool, &Bytes) {
        (&self.source, &self.key, &self.destination, self.is_to_exchange, &self.arguments)
    }
}

impl PartialEq for Binding {
    fn eq(&self, other: &Binding) -> bool {
        self.identity() == other.identity()
    }
}

impl Eq for Binding {}

impl PartialOrd for Binding {
    fn partial_cmp(&self, other: &Binding) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Binding {
    fn cmp(&self, other: &Binding) -> Ordering {
        self.identity().cmp(&other.identity())
    }
}

impl DeclaredQueue {
    /// The group of all queues that AMQP's clients declare.
    pub const GROUP: &str = "amqp";

    /// The queue's arguments together with this policy.
    pub fn arguments_with(&self, policy: Option<&Policy>) -> Table {
        let mut arguments = stored(&self.arguments);
        if let Some(policy) = policy {
            policy.add_to(&mut arguments);
        }
        arguments
    }

    /// The id of its topic.
    pub fn topic(&self) -> TopicId {
        TopicId::from_slice(&self.topic_id).unwrap_or(TopicId([0; 16]))
    }
}

impl Topology {
    /// Changes a virtual host. A missing one begins empty, and an empty one is removed.
    pub fn change_host(&mut self, name: &str, change: impl FnOnce(&mut Host)) {
        let host = self.hosts.entry(name.to_owned()).or_default();
        change(host);

        let prefix = String::from_iter(in_topic_name(name));
        let with_prefix = self.by_topic_prefix.entry(prefix.clone()).or_default();
        if host.size_bytes() > 0 {
            with_prefix.insert(name.to_owned());
            return;
        }
        self.hosts.remove(name);
        with_prefix.remove(name);
        if with_prefix.is_empty() {
            self.by_topic_prefix.remove(&prefix);
        }
    }

    /// The virtual hosts whose `HOST.` the name of this topic begins with.
    pub fn hosts_in_name_of<'a>(&'a self, topic: &str) -> Vec<&'a str> {
        let ends = topic.match_indices('.').map(|(at, _)| at).take_while(|at| *at <= NAME_PART_BYTES_MAX);
        let hosts = ends.filter_map(|end| self.by_topic_prefix.get(&topic[..end]));
        hosts.flatten().map(String::as_str).collect()
    }

    /// The queue with this name in this virtual host.
    pub fn queue(&self, host: &str, name: &str) -> Option<&DeclaredQueue> {
        self.hosts.get(host)?.queues.get(name)
    }

    /// Names the queue or exchange that is largest with the bindings that lead to it. The list of exchanges has no
    /// sizes, so this tells an operator what to delete. An exclusive queue is not named: not only administrators read this.
    pub fn largest(&self) -> Option<String> {
        let mut sizes = BTreeMap::<_, usize>::new();
        for (host_name, host) in &self.hosts {
            let exchanges = host.exchanges.iter().map(|(name, it)| ("exchange", name, it.encoded_len()));
            let queues = host.queues.iter().map(|(name, it)| ("queue", name, it.encoded_len()));
            let bindings = host.bindings.iter().map(|it| {
                (if it.is_to_exchange { "exchange" } else { "queue" }, &it.destination, it.encoded_len())
            });
            for (kind, name, size_bytes) in exchanges.chain(queues).chain(bindings) {
                *sizes.entry((host_name, kind, name)).or_default() += size_bytes;
            }
        }
        let ((host, kind, name), size_bytes) = sizes.into_iter().max_by_key(|(_, size_bytes)| *size_bytes)?;
        let is_exclusive = kind == "queue" && self.queue(host, name).is_some_and(|it| it.owner.is_some());
        let name = if is_exclusive { "(exclusive)".to_owned() } else { format!("{name:?}") };
        Some(format!("{kind} {name} in vhost {host:?}, with {size_bytes}"))
    }
}

impl Host {
    /// The exchanges that every virtual host has from the start.
    pub const PREDECLARED_EXCHANGES: [&'static str; 6] =
        ["", "amq.direct", "amq.fanout", "amq.headers", "amq.match", "amq.topic"];

    /// The type of the exchange with this name, if every virtual host has it from the start.
    pub fn predeclared_kind(name: &str) -> Option<&'static str> {
        Some(match name {
            "" | "amq.direct" => "direct",
            "amq.fanout" => "fanout",
            "amq.topic" => "topic",
            "amq.headers" | "amq.match" => "headers",
            _ => return None,
        })
    }

    /// The policy that a queue follows.
    pub fn policy_of(&self, queue: &DeclaredQueue) -> Option<&Policy> {
        self.policies.get(&queue.policy)
    }

    /// The arguments of a queue together with its policy.
    pub fn arguments_in_force(&self, queue: &DeclaredQueue) -> Table {
        queue.arguments_with(self.policy_of(queue))
    }

    fn has_exchange(&self, name: &str) -> bool {
        self.exchanges.contains_key(name) || Host::predeclared_kind(name).is_some()
    }

    /// For each exchange, queue and binding: the user that it is charged to, and its size in bytes.
    pub fn charges(&self) -> impl Iterator<Item = (&str, usize)> {
        let exchanges =
            self.exchanges.iter().map(|(name, it)| (&*it.charged_to, name.len() + it.encoded_len()));
        let queues = self.queues.iter().map(|(name, it)| (&*it.charged_to, name.len() + it.encoded_len()));
        exchanges.chain(queues).chain(self.bindings.iter().map(|it| (&*it.charged_to, it.encoded_len())))
    }

    /// Charges a binding that exists to this user.
    pub fn charge_binding(&mut self, binding: &Binding, user: &str) {
        if self.bindings.remove(binding).is_some() {
            self.bindings.insert(Binding { charged_to: user.to_owned(), ..binding.clone() });
        }
    }

    /// Adds a binding, unless one of its ends is missing.
    pub fn bind(&mut self, binding: &Binding) {
        let to = &binding.destination;
        let has_destination =
            if binding.is_to_exchange { self.has_exchange(to) } else { self.queues.contains_key(to) };
        if has_destination && self.has_exchange(&binding.source) {
            self.bindings.insert(binding.clone());
        }
    }

    /// Removes these bindings, the exchanges that end with their last one, and so on with the bindings to those.
    pub fn unbind(&mut self, bindings: impl IntoIterator<Item = Arc<Binding>>) {
        let mut pending = Vec::from_iter(bindings);
        while let Some(binding) = pending.pop() {
            let source = &binding.source;
            if self.bindings.remove(&binding).is_some()
                && self.bindings.by_key(source).is_none()
                && self.exchanges.get(source).is_some_and(|it| it.is_auto_delete)
            {
                self.exchanges.remove(source);
                pending.extend(self.bindings.to_exchange(source));
            }
        }
    }

    /// Removes an exchange, with its bindings in both directions.
    pub fn delete_exchange(&mut self, name: &str) {
        self.exchanges.remove(name);
        self.unbind(Vec::from_iter(self.bindings.of(name).cloned().chain(self.bindings.to_exchange(name))));
    }

    /// Removes a queue with its bindings.
    pub fn delete_queue(&mut self, name: &str) {
        self.queues.remove(name);
        self.unbind(self.bindings.to_queue(name));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::controller::Topology as TopologyWire;

    #[test]
    fn an_exchange_ends_when_all_that_it_leads_to_have_ended() {
        let mut host = Host::default();
        for name in ["a", "b", "c", "d", "fork", "loop", "kept", "above_kept", "unbound"] {
            let exchange = Exchange { is_auto_delete: name != "kept", ..Exchange::default() };
            host.exchanges.insert(name.to_owned(), exchange);
        }
        let links = [
            ("a", "b"),
            ("a", "c"),
            ("b", "c"),
            ("c", "d"),
            ("d", "unbound"),
            ("fork", "a"),
            ("fork", "kept"),
            ("loop", "a"),
            ("loop", "loop"),
            ("kept", "a"),
            ("above_kept", "kept"),
        ];
        for (source, destination) in links {
            for key in ["1", "2"] {
                let [source, key, destination] = [source, key, destination].map(str::to_owned);
                host.bind(&Binding { source, key, destination, is_to_exchange: true, ..Binding::default() });
            }
        }
        host.unbind(host.bindings.with_key("d", "1").unwrap().clone());
        assert_eq!((host.exchanges.len(), host.bindings.iter().count()), (9, 21));
        host.unbind(host.bindings.with_key("d", "2").unwrap().clone());
        assert_eq!(Vec::from_iter(host.exchanges.keys()), ["above_kept", "fork", "kept", "loop", "unbound"]);
        let left = host.bindings.iter().step_by(2).map(|it| (it.source.as_str(), it.destination.as_str()));
        assert_eq!(Vec::from_iter(left), [("above_kept", "kept"), ("fork", "kept"), ("loop", "loop")]);
    }

    #[test]
    fn the_size_is_that_in_a_snapshot_after_each_kind_of_change() {
        let binding = Binding { source: "x".into(), destination: "q".into(), ..Binding::default() };
        let changes: [&dyn Fn(&mut Host); 11] = [
            &|host| host.settings = Some(HostSettings::default()),
            &|host| host.policies.insert("p".into(), Policy { pattern: "^q".into(), ..Policy::default() }),
            &|host| host.queues.insert("q".into(), DeclaredQueue::default()),
            &|host| {
                host.exchanges.insert("x".into(), Exchange { is_auto_delete: true, ..Exchange::default() });
            },
            &|host| host.bind(&binding),
            &|host| host.charge_binding(&binding, &"u".repeat(200)),
            &|host| host.queues.change("q", |queue| queue.charged_to = "u".repeat(200)),
            &|host| host.unbind([binding.clone().into()]),
            &|host| host.queues.remove("q"),
            &|host| host.policies.remove("p"),
            &|host| host.settings = None,
        ];
        let mut topology = Topology::default();
        for change in changes {
            topology.change_host("/", change);
            let wire = TopologyWire::from(&topology);
            assert_eq!(topology.size_bytes(), wire.encoded_len());
            assert_eq!(Topology::from(wire), topology);
        }
        assert_eq!(topology, Topology::default());
    }

    #[test]
    fn the_name_of_a_topic_leads_to_all_hosts_that_it_could_belong_to() {
        let mut topology = Topology::default();
        for name in ["prod", "prod.eu", "team/a", "team_a", "pro"] {
            topology.change_host(name, |host| host.settings = Some(HostSettings::default()));
        }
        assert_eq!(topology.hosts_in_name_of("prod.eu.jobs-1"), ["prod", "prod.eu"]);
        assert_eq!(topology.hosts_in_name_of("team_a.jobs-1"), ["team/a", "team_a"]);
        assert_eq!(topology.hosts_in_name_of("prod"), [""; 0]);
    }

    #[test]
    fn the_largest_queue_is_named_unless_it_is_exclusive() {
        for (owner, named) in [(None, "\"pay\""), (Some(Default::default()), "(exclusive)")] {
            let queues = [("pay".to_owned(), DeclaredQueue { owner, ..DeclaredQueue::default() })]
                .into_iter()
                .collect();
            let mut topology = Topology::default();
            topology.change_host("/", |host| host.queues = queues);
            let largest = topology.largest().unwrap();
            assert!(largest.starts_with(&format!("queue {named} in vhost \"/\"")), "{largest}");
        }
    }
}

//! The topology in a snapshot, and its size there. The size is limited, so each change keeps count of it.

use super::{Host, Topology};
use crate::image::Binding;
use crate::store::controller::{Host as HostWire, Topology as TopologyWire};
use imbl::OrdMap;
use prost::Message;
use std::ops::Deref;

/// The exchanges, the queues or the policies of a virtual host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ByName<T> {
    all: OrdMap<String, T>,
    size_bytes: usize,
}

impl<T> Deref for ByName<T> {
    type Target = OrdMap<String, T>;

    fn deref(&self) -> &Self::Target {
        &self.all
    }
}

impl<T: Message + Clone> ByName<T> {
    /// Adds one, or replaces it.
    pub fn insert(&mut self, name: String, value: T) {
        self.remove(&name);
        self.size_bytes += entry_bytes(&name, value.encoded_len());
        self.all.insert(name, value);
    }

    /// Removes the one with this name, if there is one.
    pub fn remove(&mut self, name: &str) {
        self.size_bytes -= self.all.remove(name).map_or(0, |value| entry_bytes(name, value.encoded_len()));
    }

    /// Changes the one with this name, if there is one.
    pub fn change(&mut self, name: &str, change: impl FnOnce(&mut T)) {
        if let Some(mut value) = self.all.get(name).cloned() {
            change(&mut value);
            self.insert(name.to_owned(), value);
        }
    }
}

impl<T: Message + Clone + Default> FromIterator<(String, T)> for ByName<T> {
    fn from_iter<I: IntoIterator<Item = (String, T)>>(all: I) -> ByName<T> {
        let mut named = ByName::default();
        all.into_iter().for_each(|(name, value)| named.insert(name, value));
        named
    }
}

impl Topology {
    /// The size of the topology in a snapshot.
    pub fn size_bytes(&self) -> usize {
        self.hosts.iter().map(|(name, host)| entry_bytes(name, host.size_bytes())).sum()
    }
}

impl Host {
    /// The size of the virtual host in a snapshot.
    pub fn size_bytes(&self) -> usize {
        let settings_bytes = self.settings.as_ref().map_or(0, |settings| field_bytes(settings.encoded_len()));
        let declared_bytes = self.exchanges.size_bytes + self.queues.size_bytes + self.bindings.size_bytes;
        settings_bytes + self.policies.size_bytes + declared_bytes
    }
}

impl From<&Topology> for TopologyWire {
    fn from(topology: &Topology) -> TopologyWire {
        let to_wire = |host: &Host| HostWire {
            exchanges: host.exchanges.all.clone().into_iter().collect(),
            queues: host.queues.all.clone().into_iter().collect(),
            bindings: host.bindings.iter().map(|binding| Binding::clone(binding)).collect(),
            settings: host.settings.clone(),
            policies: host.policies.all.clone().into_iter().collect(),
        };
        TopologyWire {
            hosts: topology.hosts.iter().map(|(name, host)| (name.clone(), to_wire(host))).collect(),
        }
    }
}

impl From<TopologyWire> for Topology {
    fn from(wire: TopologyWire) -> Topology {
        let from_wire = |host: HostWire| Host {
            exchanges: host.exchanges.into_iter().collect(),
            queues: host.queues.into_iter().collect(),
            bindings: host.bindings.into_iter().collect(),
            settings: host.settings,
            policies: host.policies.into_iter().collect(),
        };
        let mut topology = Topology::default();
        for (name, stored) in wire.hosts {
            topology.change_host(&name, |host| *host = from_wire(stored));
        }
        topology
    }
}

/// The size of a field with a tag below 16 and so many bytes of content.
pub(super) fn field_bytes(content_bytes: usize) -> usize {
    1 + prost::length_delimiter_len(content_bytes) + content_bytes
}

/// The size of an entry of a map. An empty key or value is left out.
fn entry_bytes(name: &str, value_bytes: usize) -> usize {
    field_bytes([name.len(), value_bytes].into_iter().filter(|bytes| *bytes > 0).map(field_bytes).sum())
}

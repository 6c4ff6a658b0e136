//! The bindings of a virtual host, by both their ends. Copies share all that has not changed.

use super::stored::field_bytes;
use crate::image::Binding;
use imbl::{OrdMap, OrdSet};
use prost::Message;
use std::sync::Arc;

/// Bindings in their order.
pub type BindingSet = OrdSet<Arc<Binding>>;
/// Bindings by their key or by a name. No set is empty.
pub type BindingMap = OrdMap<Arc<str>, BindingSet>;

/// The bindings of a virtual host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bindings {
    by_source: OrdMap<Arc<str>, BindingMap>,
    to_exchanges: BindingMap,
    to_queues: BindingMap,
    /// Their size in a snapshot.
    pub(super) size_bytes: usize,
}

impl Bindings {
    /// The bindings of an exchange, by key; `None`: it has none.
    pub fn by_key(&self, source: &str) -> Option<&BindingMap> {
        self.by_source.get(source)
    }

    /// The bindings of an exchange, in order.
    pub fn of<'a>(&'a self, source: &str) -> impl Iterator<Item = &'a Arc<Binding>> + use<'a> {
        self.by_key(source).into_iter().flat_map(BindingMap::values).flatten()
    }

    /// The bindings of an exchange that have this key.
    pub fn with_key(&self, source: &str, key: &str) -> Option<&BindingSet> {
        self.by_key(source)?.get(key)
    }

    /// Whether there is such a binding, whomever it is charged to.
    pub fn contains(&self, binding: &Binding) -> bool {
        self.with_key(&binding.source, &binding.key).is_some_and(|set| set.contains(binding))
    }

    /// Whether a binding with this key joins these ends, whatever its arguments are.
    pub fn joins(&self, source: &str, key: &str, destination: &str, is_to_exchange: bool) -> bool {
        let [source, key, destination] = [source, key, destination].map(str::to_owned);
        let first = Arc::new(Binding { source, key, destination, is_to_exchange, ..Binding::default() });
        let next = self.with_key(&first.source, &first.key).and_then(|set| set.get_next(&first));
        next.is_some_and(|next| {
            next.destination == first.destination && next.is_to_exchange == is_to_exchange
        })
    }

    /// All bindings, in order.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Binding>> {
        self.by_source.values().flat_map(BindingMap::values).flatten()
    }

    /// The bindings that lead to this exchange.
    pub fn to_exchange(&self, name: &str) -> BindingSet {
        self.to_exchanges.get(name).cloned().unwrap_or_default()
    }

    /// The bindings that lead to this queue.
    pub fn to_queue(&self, name: &str) -> BindingSet {
        self.to_queues.get(name).cloned().unwrap_or_default()
    }

    /// Adds a binding, unless it is there.
    pub(super) fn insert(&mut self, binding: Binding) {
        if self.contains(&binding) {
            return;
        }
        self.size_bytes += field_bytes(binding.encoded_len());
        let binding = Arc::new(binding);
        let by_key = self.by_source.entry(binding.source.as_str().into()).or_default();
        by_key.entry(binding.key.as_str().into()).or_default().insert(Arc::clone(&binding));
        self.by_destination(&binding).entry(binding.destination.as_str().into()).or_default().insert(binding);
    }

    /// Returns the binding as it was stored.
    pub(super) fn remove(&mut self, binding: &Binding) -> Option<Arc<Binding>> {
        let by_key = self.by_source.get_mut(binding.source.as_str())?;
        let removed = remove_under(by_key, &binding.key, binding)?;
        if by_key.is_empty() {
            self.by_source.remove(binding.source.as_str());
        }
        remove_under(self.by_destination(binding), &binding.destination, binding).expect("both ends list it");
        self.size_bytes -= field_bytes(removed.encoded_len());
        Some(removed)
    }

    fn by_destination(&mut self, binding: &Binding) -> &mut BindingMap {
        if binding.is_to_exchange { &mut self.to_exchanges } else { &mut self.to_queues }
    }
}

impl FromIterator<Binding> for Bindings {
    fn from_iter<I: IntoIterator<Item = Binding>>(all: I) -> Bindings {
        let mut bindings = Bindings::default();
        all.into_iter().for_each(|binding| bindings.insert(binding));
        bindings
    }
}

fn remove_under(map: &mut BindingMap, name: &str, binding: &Binding) -> Option<Arc<Binding>> {
    let set = map.get_mut(name)?;
    let removed = set.remove(binding);
    if set.is_empty() {
        map.remove(name);
    }
    removed
}

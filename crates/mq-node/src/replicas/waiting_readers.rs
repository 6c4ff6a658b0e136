//! Readers that wait for news of many quorums at once. Each has one signal, which costs far less than a channel and a timer
//! for every quorum.

use std::sync::{Arc, Weak};
use tokio::sync::Notify;

/// The readers that wait for one quorum. Dropping this wakes them, so the publisher of many views can wake each reader once,
/// when all are there.
#[derive(Default)]
pub(crate) struct WaitingReaders(Vec<Weak<Notify>>);

impl WaitingReaders {
    /// The reader stops waiting by dropping its signal.
    pub(crate) fn add(&mut self, signal: &Arc<Notify>) {
        if self.0.len() == self.0.capacity() {
            self.0.retain(|reader| reader.strong_count() > 0);
            self.0.reserve(self.0.len());
        }
        self.0.push(Arc::downgrade(signal));
    }
}

impl Drop for WaitingReaders {
    fn drop(&mut self) {
        self.0.iter().filter_map(Weak::upgrade).for_each(|signal| signal.notify_one());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn readers_that_have_gone_are_forgotten_and_the_others_are_woken() {
        let (mut readers, signal) = (WaitingReaders::default(), Arc::new(Notify::new()));
        readers.add(&signal);
        (0..1_000).for_each(|_| readers.add(&Arc::default()));
        assert!(readers.0.capacity() <= 8);

        assert!(signal.notified().now_or_never().is_none());
        drop(readers);
        assert!(signal.notified().now_or_never().is_some());
    }
}

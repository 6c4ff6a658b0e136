//! The public keys by which a broker recognises the other members of its cluster.
//!
//! An open cluster has no secret, and must stay together when it begins to enforce logins. A secret that it had handed
//! out before would be known to strangers. So brokers remember each other's public keys, and when the cluster *closes*,
//! they keep only those of the brokers in the metadata. From then on, a key is added only if its broker has shown a
//! credential, or if a member that has closed vouches for it.

use crate::{BROKERS_MAX, Hello, PublicKey, wire};
use mq_model::Feature;
use mq_model::image::Image;
use mq_types::{BrokerId, DirectoryId, Index, Level};
use std::collections::BTreeMap;

/// Older versions cannot prove anything, so nothing is required of a peer while one of them may be a member.
pub const PEER_PROOFS: Feature =
    Feature { name: "authenticating brokers without TLS", level: Level::SIXTEENTH };

/// A part of the [`crate::Roster`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Members {
    pub(crate) keys: BTreeMap<u32, wire::MemberKey>,
    /// The revision of the metadata at which the cluster has closed. Stored, because a broker that starts has no
    /// metadata until a majority runs.
    pub(crate) closed_at: Option<Index>,
    /// The seeds with which this process has founded the cluster, which may close before all have joined. Not stored.
    pub(crate) founders: BTreeMap<BrokerId, DirectoryId>,
}

impl Members {
    /// Whether other brokers must prove who they are.
    pub fn is_closed(&self) -> bool {
        self.closed_at.is_some()
    }

    /// Closes or opens the cluster as of this image. `wants_proofs`: the broker enforces logins, or has a secret.
    pub fn follow(&mut self, image: &Image, wants_proofs: bool) {
        let is_closed = wants_proofs && image.has(PEER_PROOFS);
        match self.closed_at {
            None if is_closed => {
                self.closed_at = Some(image.revision);
                self.keys.retain(|broker, known| {
                    let broker = BrokerId(*broker);
                    let listed = image.brokers.get(&broker).map(|info| &info.directory);
                    let expected = listed.or(self.founders.get(&broker));
                    expected.is_some_and(|directory| known.directory == directory.0)
                });
            }
            // A broker that catches up may see images from the time when the cluster was open.
            Some(closed_at) if !is_closed && closed_at <= image.revision => self.closed_at = None,
            _ => {}
        }
    }

    /// Whether `peer` has announced the key that is known for its id and data directory.
    pub fn knows(&self, peer: &Hello) -> bool {
        self.keys.get(&peer.broker.0).is_some_and(|known| {
            known.directory == peer.directory.0 && peer.key.is_some_and(|key| known.key == key)
        })
    }

    /// Remembers the key of a peer that was let in.
    pub fn note(&mut self, peer: &Hello) {
        if let Some(key) = peer.key {
            self.insert(
                peer.broker,
                wire::MemberKey { directory: peer.directory.0.to_vec(), key: key.to_vec() },
            );
        }
    }

    /// Remembers a seed that has agreed to found the cluster. It counts as a member before the metadata lists it.
    pub fn note_founder(&mut self, seed: &Hello) {
        self.founders.insert(seed.broker, seed.directory);
        self.note(seed);
    }

    /// The keys of these brokers, for peers that have never met them. An open broker vouches for nobody, since
    /// strangers may be connected to it.
    pub fn vouch_for(&self, brokers: &[BrokerId]) -> BTreeMap<u32, wire::MemberKey> {
        if !self.is_closed() {
            return BTreeMap::new();
        }
        brokers.iter().filter_map(|broker| Some((broker.0, self.keys.get(&broker.0)?.clone()))).collect()
    }

    /// Remembers a key that a peer has vouched for, unless it is malformed or there is no room.
    pub fn insert(&mut self, broker: BrokerId, known: wire::MemberKey) {
        let is_valid =
            known.key.len() == size_of::<PublicKey>() && DirectoryId::from_slice(&known.directory).is_some();
        if is_valid && (self.keys.len() < BROKERS_MAX || self.keys.contains_key(&broker.0)) {
            self.keys.insert(broker.0, known);
        }
    }

    /// Forgets a broker that has left the cluster.
    pub fn forget(&mut self, broker: BrokerId) {
        self.keys.remove(&broker.0);
    }
}

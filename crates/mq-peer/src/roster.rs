//! The roster: what a broker remembers about its peers from one start to the next, and the age of its own directory.
//!
//! A data directory that was copied, or restored from a backup, has forgotten votes and acknowledged records, so it
//! could elect a second leader. Nothing in the directory shows that, but its *age* does: a counter that a broker raises
//! when a peer has first let it in, and then every minute. The broker syncs a new age before it tells its peers, and
//! they remember the highest. So only a copy can start with a lower one. Starting does not raise the age by itself, or
//! a refused copy would get in by being started often enough.

use crate::{DecodeError, DirectoryKey, Frame, Hello, Members, wire};
use bytes::Bytes;
use mq_types::{BrokerId, Index, Level};
use std::collections::BTreeMap;

/// The content of the file `roster`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Roster {
    /// The age of this data directory.
    pub age: u64,
    /// The cluster's level. A version that does not support it must not open the logs.
    pub cluster_level: Option<Level>,
    /// The key with which this broker proves who it is. `None`: the directory is new, or an older version has run on it.
    pub key: Option<DirectoryKey>,
    /// The keys of the other brokers.
    pub members: Members,
    pub(crate) given_up_clusters: Vec<String>,
    peers: BTreeMap<u32, wire::KnownPeer>,
}

impl Roster {
    /// Notes that a peer, which was let in, has announced this age.
    pub fn note(&mut self, peer: &Hello, age: u64) {
        let known = self.peers.entry(peer.broker.0).or_default();
        if known.directory != peer.directory.0 || known.age < age {
            (known.directory, known.age, known.run) = (peer.directory.0.to_vec(), age, peer.run);
        }
        known.endpoint.clone_from(&peer.endpoint);
    }

    /// Forgets a broker that has left the cluster.
    pub fn forget(&mut self, broker: BrokerId) {
        self.peers.remove(&broker.0);
        self.members.forget(broker);
    }

    /// Notes that this broker has left a cluster whose majority is gone. All ages begin anew: the operator may have
    /// chosen a backup as one of the survivors.
    pub fn give_up_cluster(&mut self, cluster_id: &str) {
        self.given_up_clusters.push(cluster_id.to_owned());
        self.peers.values_mut().for_each(|known| known.age = 0);
    }

    /// Forgets all peers, for a copy that leaves a cluster which goes on without it.
    pub fn forget_all(&mut self) {
        self.peers.clear();
    }

    /// Whether another process has announced a higher age of this peer's directory than the peer started with.
    pub fn is_old_copy(&self, peer: &Hello) -> bool {
        self.peers.get(&peer.broker.0).is_some_and(|known| {
            known.directory == peer.directory.0 && known.run != peer.run && known.age > peer.age_at_start
        })
    }

    /// Where each peer was last reached.
    pub fn endpoints(&self) -> impl Iterator<Item = (BrokerId, &str)> {
        self.peers.iter().map(|(broker, known)| (BrokerId(*broker), known.endpoint.as_str()))
    }

    /// The bytes of the file.
    pub fn encode(&self) -> Vec<u8> {
        let cluster_level = self.cluster_level.map_or(0, |level| level.0);
        Frame::new(wire::Roster {
            age: self.age,
            cluster_level,
            peers: self.peers.clone(),
            given_up_clusters: self.given_up_clusters.clone(),
            private_key: self.key.map(|key| key.0.to_vec()).unwrap_or_default(),
            members: self.members.keys.clone(),
            closed_at: self.members.closed_at.map_or(0, |revision| revision.0),
        })
        .encode()
        .concat()
    }

    /// Reads the bytes of the file.
    ///
    /// # Errors
    /// They are damaged.
    pub fn decode(bytes: &Bytes) -> Result<Roster, DecodeError> {
        let wire::Roster { age, cluster_level, peers, given_up_clusters, private_key, members, closed_at } =
            Frame::decode_whole(bytes)?.head;
        Ok(Roster {
            age,
            cluster_level: (cluster_level > 0).then_some(Level(cluster_level)),
            key: private_key.try_into().ok().map(DirectoryKey),
            members: Members {
                keys: members,
                closed_at: (closed_at > 0).then_some(Index(closed_at)),
                ..Members::default()
            },
            given_up_clusters,
            peers,
        })
    }
}

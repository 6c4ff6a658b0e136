//! Who this broker is to its peers, and its roster in memory and on the disk.

use crate::data_dir::{DataDir, DataDirError};
use mq_model::image::Image;
use mq_peer::{Authentication, DirectoryKey, Evidence, Hello, Refusal, Roster, Secret, wire};
use mq_types::{BrokerId, Level};
use parking_lot::Mutex;
use std::sync::{Arc, Weak};

/// What a broker tells its peers and remembers of them.
#[derive(Default)]
pub(crate) struct Identity {
    hello: Mutex<Hello>,
    /// Stored with the roster, which is written before the first ping makes a peer remember the key.
    pub(super) key: DirectoryKey,
    pub(super) secret: Option<Secret>,
    /// The age in here is durable. Peers that had heard of a higher one would take this broker for a copy after a crash.
    pub(super) roster: Mutex<Roster>,
    /// The roster as it is on the disk. Locked while the file is written.
    stored: Arc<tokio::sync::Mutex<Roster>>,
    /// Does not keep the directory locked when the shards have ended.
    data_dir: Weak<DataDir>,
}

impl Identity {
    /// Draws a key if the `stored` roster has none.
    pub(crate) fn new(
        hello: Hello,
        stored: Roster,
        secret: Option<Secret>,
        data_dir: &Arc<DataDir>,
    ) -> Identity {
        let mut roster = stored.clone();
        let key = *roster.key.get_or_insert_with(|| DirectoryKey(rand::random()));
        Identity {
            hello: Mutex::new(Hello { key: Some(key.public()), ..hello }),
            key,
            secret,
            stored: Arc::new(stored.into()),
            roster: Mutex::new(roster),
            data_dir: Arc::downgrade(data_dir),
        }
    }

    /// What this broker says about itself, without its contacts.
    pub(crate) fn hello(&self) -> Hello {
        let cluster_level = self.roster.lock().cluster_level;
        Hello { cluster_level, ..self.hello.lock().clone() }
    }

    /// The last level that this broker has heard of, or else the first one.
    pub(crate) fn cluster_level(&self) -> Level {
        self.roster.lock().cluster_level.unwrap_or_default()
    }

    pub(super) fn set_cluster_id(&self, cluster_id: &str) {
        cluster_id.clone_into(&mut self.hello.lock().cluster_id);
    }

    /// Takes this directory's replica of quorum 0 from the metadata. A broker that has just joined started without one.
    pub(super) fn follow(&self, image: &Image) {
        let mut hello = self.hello.lock();
        let listed = image.controller_assignment.on(hello.broker);
        let own = listed.filter(|info| info.accepted_directory == Some(hello.directory));
        hello.controller_replica = hello.controller_replica.max(own.map(|info| info.replica));
    }

    /// Decides whether `peer` has proved enough.
    pub(super) fn authenticate(&self, peer: &Hello, evidence: Evidence) -> Result<(), Refusal> {
        let own = self.hello();
        self.authentication(&own, &self.roster.lock()).check(peer, evidence)
    }

    /// Remembers the age and the key of a peer that has sent a ping, and the keys that it vouches for, unless it has not
    /// proved enough.
    pub(super) fn note(&self, peer: &Hello, evidence: Evidence, ping: &wire::Ping) -> Result<(), Refusal> {
        let own = self.hello();
        // One lock for both steps, or a stranger's key could be noted just after the cluster has closed.
        let mut roster = self.roster.lock();
        self.authentication(&own, &roster).check(peer, evidence)?;

        roster.note(peer, ping.age);
        if evidence != Evidence::None {
            roster.members.note(peer);
        }
        for (broker, key) in &ping.members {
            roster.members.insert(BrokerId(*broker), key.clone());
        }
        Ok(())
    }

    fn authentication<'a>(&'a self, own: &'a Hello, roster: &'a Roster) -> Authentication<'a> {
        Authentication { own, members: &roster.members, secret: self.secret.as_ref() }
    }

    pub(super) fn age(&self) -> u64 {
        self.roster.lock().age
    }

    /// Makes the roster durable if it has changed, with at least this age.
    pub(super) async fn store(&self, age: u64) -> Result<(), DataDirError> {
        let mut stored = Arc::clone(&self.stored).lock_owned().await;
        let mut roster = self.roster.lock().clone();
        let age = age.max(stored.age);
        roster.age = age;
        if roster != *stored {
            let Some(data_dir) = self.data_dir.upgrade() else { return Ok(()) };
            let written = tokio::task::spawn_blocking(move || {
                let written = data_dir.write_roster(&roster);
                // Corrects a flipped byte before a second one can join it. Heavier damage is for the next start to refuse.
                let _ = data_dir.read_meta();
                drop(data_dir); // before `stored` is unlocked, which tells a stop that the directory is free
                written.map(|()| *stored = roster)
            });
            let Ok(written) = written.await else { return Ok(()) }; // the runtime is shutting down
            written?;
        }
        let mut roster = self.roster.lock();
        roster.age = roster.age.max(age);
        Ok(())
    }

    /// Waits until the file is not being written.
    pub(super) async fn written(&self) {
        drop(self.stored.lock().await);
    }
}

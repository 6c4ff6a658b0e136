//! Who this broker is to its peers, and its roster in memory and on the disk.

use crate::data_dir::{DataDir, DataDirError};
use mq_model::image::Image;
use mq_peer::{Hello, Roster};
use mq_types::Level;
use parking_lot::Mutex;
use std::sync::{Arc, Weak};

/// What a broker tells its peers and remembers of them.
#[derive(Default)]
pub(crate) struct Identity {
    hello: Mutex<Hello>,
    /// The age in here is durable. Peers that had heard of a higher one would take this broker for a copy after a crash.
    pub(super) roster: Mutex<Roster>,
    /// The roster as it is on the disk. Locked while the file is written.
    stored: Arc<tokio::sync::Mutex<Roster>>,
    /// Does not keep the directory locked when the shards have ended.
    data_dir: Weak<DataDir>,
}

impl Identity {
    pub(crate) fn new(hello: Hello, roster: Roster, data_dir: &Arc<DataDir>) -> Identity {
        Identity {
            hello: Mutex::new(hello),
            stored: Arc::new(roster.clone().into()),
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

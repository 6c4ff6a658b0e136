//! Makes a stopped broker part of a new cluster, when a majority of its old one is gone for good. `mq-peer` has the plan.
//!
//! The descriptions of all survivors go into the file `recovering` first, which is deleted last. A broker does not start
//! while it is there, and a second attempt continues with the same plan. Before that, nothing is written.

use crate::data_dir::read_only::ReadOnlyDataDir;
use crate::data_dir::{DataDirError, Meta, RECOVERING};
use crate::peers::inquire;
use mq_log::repair::{self, RepairError};
use mq_log::{OpenError, OpenedShard, OsDisk, PersistError};
use mq_peer::wire::{Survivor, Survivors};
use mq_peer::{Frame, Inquiry, Objection, PlanError, RecoveryPlan, Roster};
use mq_tls::{LoadError, Tls};
use mq_types::QuorumId;
use mq_types::persist::{LostReason, RecoveredReplica, ReplicaHealth, ReplicaWrite, Snapshot, TrimPoint};
use std::path::{Path, PathBuf};
use uuid::Uuid;

/// Files of logs that are open at the same time: few enough for any limit of the process.
const OPEN_FILES_MAX: usize = 128;

/// Why a recovery has not been made, or not completely.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what the variants are")]
pub enum RecoverError {
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    #[error("could not open the log: {0}")]
    Log(OpenError),
    #[error("could not read the log: {0}")]
    Preview(RepairError),
    #[error("{0}; then run the same command again")]
    Write(PersistError),
    #[error(transparent)]
    Plan(#[from] PlanError),
    #[error(transparent)]
    Tls(#[from] LoadError),
    #[error("{} is not a description of a survivor ({why}); `mqd recover --describe` writes one, which is binary: copy it \
         unchanged, not as text", .file.display())]
    Description { file: PathBuf, why: String },
    #[error(
        "none of the descriptions is that of broker {0} as it is now; describe all survivors while they are stopped, \
         and give all descriptions to each"
    )]
    NotDescribed(u32),
}

/// The locked data directory of a broker that has survived.
pub struct SurvivingBroker {
    data_dir: ReadOnlyDataDir,
    /// The descriptions of all survivors.
    survivors: Vec<Survivor>,
}

impl SurvivingBroker {
    /// Reads a data directory without changing it. `descriptions` are files with what [`SurvivingBroker::describe`] has
    /// returned on each survivor, this one included. Without any, this broker is the only one.
    ///
    /// # Errors
    /// The directory or a description cannot be read, or this broker has changed since it was described.
    pub fn open(path: &Path, descriptions: &[PathBuf]) -> Result<SurvivingBroker, RecoverError> {
        let data_dir = ReadOnlyDataDir::open(path)?;
        if path.join(RECOVERING).exists() {
            return Ok(SurvivingBroker { data_dir, survivors: read(&path.join(RECOVERING))? });
        }

        let disk = OsDisk::read_only(path);
        // The other survivors must not carry out a plan that this one cannot follow.
        repair::check_state(&disk).map_err(RecoverError::Log)?;
        let replicas = repair::preview(&disk, |_| true).map_err(RecoverError::Preview)?;
        let own = describe(&data_dir.meta, &replicas);
        let mut survivors =
            descriptions.iter().map(|file| read(file)).collect::<Result<Vec<_>, _>>()?.concat();
        if survivors.is_empty() {
            survivors.push(own);
        } else {
            check_is_described(&own, &survivors)?;
        }
        Ok(SurvivingBroker { data_dir, survivors })
    }

    /// What the other survivors need to know of this one: the metadata, and how far its logs reach.
    pub fn describe(&self) -> Vec<u8> {
        Frame::new(Survivors { survivors: self.survivors.clone() }).encode().concat()
    }

    /// What [`SurvivingBroker::recover`] would do.
    ///
    /// # Errors
    /// The survivors cannot become a cluster.
    pub fn plan(&self) -> Result<RecoveryPlan, RecoverError> {
        // Survivors that were given different descriptions get different ids, and so refuse each other.
        let nonces = self.survivors.iter().filter_map(|survivor| Uuid::from_slice(&survivor.nonce).ok());
        let cluster_id = Uuid::from_u128(nonces.fold(0, |id, nonce| id ^ nonce.as_u128()));
        Ok(RecoveryPlan::new(&self.survivors, cluster_id.to_string())?)
    }

    /// Asks the other brokers of the cluster whether they still run, with the certificates in `tls_dir`. A recovery
    /// that was interrupted asks nobody: the directory is of no use until it is completed.
    ///
    /// # Errors
    /// The certificates cannot be read.
    pub async fn objections(&self, tls_dir: Option<&Path>) -> Result<Vec<Objection>, RecoverError> {
        if self.data_dir.path.join(RECOVERING).exists() {
            return Ok(Vec::new());
        }
        let own = self.data_dir.meta.broker_id;
        let options = tls_dir.map(|dir| mq_tls::Options {
            dir: dir.to_owned(),
            peer_dir: dir.to_owned(),
            broker_id: own.0,
            allow_plaintext: true,
            plaintext_listeners: Vec::new(),
        });
        let tls = options.map(Tls::open).transpose()?;
        let inquiry = Inquiry::new(own, &self.survivors, &self.data_dir.roster);
        Ok(inquire(&inquiry, own, tls.as_ref()).await)
    }

    /// Carries out the plan on this broker, which from then on turns the brokers of the old cluster away.
    ///
    /// # Errors
    /// The disk has failed. The broker does not start until this was repeated with success.
    pub fn recover(self) -> Result<(), RecoverError> {
        self.carry_out(Roster::give_up_cluster)
    }

    /// Carries out the plan on a copy of a broker whose cluster goes on. The copy never tells that cluster's brokers
    /// to stop.
    ///
    /// # Errors
    /// As for [`SurvivingBroker::recover`].
    pub fn recover_copy(self) -> Result<(), RecoverError> {
        self.carry_out(|roster, _| roster.forget_all())
    }

    /// `leave` gets the roster and the id of the old cluster.
    fn carry_out(self, leave: fn(&mut Roster, &str)) -> Result<(), RecoverError> {
        let plan = self.plan()?;
        let descriptions = self.describe();
        let data_dir = self.data_dir.into_writable()?;
        let disk = OsDisk::with_open_files_max(data_dir.path(), OPEN_FILES_MAX);
        let shard =
            mq_log::open(disk, mq_log::Options::new(1, rand::random())).map_err(RecoverError::Log)?.remove(0);
        if !data_dir.path().join(RECOVERING).exists() {
            // The plan was made from the page cache, which after a failed write may hold more than the disk.
            check_is_described(&describe(data_dir.meta(), &shard.recovered), &self.survivors)?;
            data_dir.write_file(RECOVERING, &descriptions)?;
        }

        rewrite(shard, &plan).map_err(RecoverError::Write)?;
        let mut roster = data_dir.read_roster()?;
        leave(&mut roster, &self.survivors[0].cluster_id);
        plan.given_up.iter().for_each(|broker| roster.members.forget(*broker));
        data_dir.write_roster(&roster)?;
        let cluster_id = plan.image.cluster_id;
        data_dir.write_meta(&Meta { cluster_id, cluster_created: true, ..data_dir.meta().clone() })?;
        Ok(data_dir.remove_file(RECOVERING)?)
    }
}

fn describe(meta: &Meta, replicas: &[RecoveredReplica]) -> Survivor {
    let mut own = Survivor {
        cluster_id: meta.cluster_id.clone(),
        broker: meta.broker_id.0,
        directory: meta.directory_id.0.to_vec(),
        nonce: Uuid::new_v4().into_bytes().to_vec(),
        ..Survivor::default()
    };
    replicas.iter().for_each(|found| own.add(found));
    own
}

fn check_is_described(own: &Survivor, survivors: &[Survivor]) -> Result<(), RecoverError> {
    let is_own = |given: &Survivor| given.directory == own.directory && given.replicas == own.replicas;
    if survivors.iter().any(is_own) { Ok(()) } else { Err(RecoverError::NotDescribed(own.broker)) }
}

/// The plan's changes to a replica besides its members.
fn settle(found: &RecoveredReplica, plan: &RecoveryPlan) -> Option<ReplicaWrite> {
    let write = ReplicaWrite::new(found.quorum, found.replica);
    if plan.to_quarantine.contains(&found.replica) {
        return Some(ReplicaWrite { delete: true, quarantine: true, ..write });
    }

    // A sole member's forgotten votes no longer matter. Only the end of its log is in doubt, which a repair can cut.
    let is_alone = plan.members.get(&found.quorum)?.1.voters == [found.replica];
    let health = Some(ReplicaHealth::Lost(LostReason::CorruptEnd));
    (is_alone && matches!(found.health, ReplicaHealth::Lost(_))).then_some(ReplicaWrite { health, ..write })
}

fn rewrite(mut shard: OpenedShard<OsDisk>, plan: &RecoveryPlan) -> Result<(), PersistError> {
    shard.store.force_members(&plan.members)?;
    shard.store.persist_round(shard.recovered.iter().filter_map(|found| settle(found, plan)).collect())?;

    let (index, (term, membership)) = (plan.image.revision, plan.members[&QuorumId::CONTROLLER].clone());
    let controller = shard.recovered.iter().find(|found| found.quorum == QuorumId::CONTROLLER);
    let due = controller
        .filter(|found| found.last_index < index && !matches!(found.health, ReplicaHealth::Lost(_)));
    if let Some(found) = due {
        shard.store.persist_round(vec![ReplicaWrite {
            install: Some((TrimPoint { prev_index: index, prev_term: term, ..found.start }, membership)),
            snapshot: Some(Snapshot { index, data: plan.image.encode() }),
            commit: index,
            ..ReplicaWrite::new(found.quorum, found.replica)
        }])?;
    }
    shard.store.close()
}

fn read(file: &Path) -> Result<Vec<Survivor>, RecoverError> {
    let failed = |why: String| RecoverError::Description { file: file.to_owned(), why };
    let bytes = std::fs::read(file).map_err(|error| failed(error.to_string()))?;
    let frame = Frame::<Survivors>::decode_whole(&bytes.into()).map_err(|error| failed(error.to_string()))?;
    Ok(frame.head.survivors)
}

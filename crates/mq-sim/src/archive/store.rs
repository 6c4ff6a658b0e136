//! The simulated store. It is slow, refuses, loses replies, carries out operations long after they have failed, keeps only
//! a part of what it acknowledges, and returns other bytes than it has.

use super::arrivals::Arrivals;
use super::options::ArchiveOptions;
use crate::random::Random;
use crate::sometimes;
use bytes::Bytes;
use futures::channel::oneshot;
use futures::{TryFutureExt, future};
use mq_archive::Archive;
use mq_types::store::{Pending, Store, StoreError, Stored};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// The id of every simulated cluster, and so of its archive.
const ARCHIVE_ID: &str = "sim";
/// The name under which a standby's store shows the primary's archive.
pub(super) const PRIMARY_ID: &str = "primary";
pub(super) const LOGS: &str = "sim/logs/";
pub(super) const PACKS: &str = "sim/logs/packs/";
pub(super) const FOREIGN_CLAIM: &str = "sim/claims/000000000000c10e";
/// How long after its failure an operation may take effect.
pub(super) const LATE_US_MAX: u64 = 10_000_000;

#[derive(Debug)]
pub(crate) enum Operation {
    Put(String, Bytes),
    Get(String, Option<Range<u64>>),
    List(String),
    Delete(String),
}

/// What any operation returns.
#[derive(Debug, Default)]
pub(crate) struct Answer {
    bytes: Bytes,
    pub(super) listed: Vec<Stored>,
}

pub(super) type Outcome = Result<Answer, StoreError>;

/// An operation on its way to the store.
#[derive(Debug)]
pub(crate) struct StoreCall {
    pub(super) operation: Operation,
    /// `None`: the caller was told that it has failed.
    pub(super) reply: Option<oneshot::Sender<Outcome>>,
}

/// The archive in a store whose operations this function begins.
pub(super) fn archive(begin: impl Fn(Operation) -> Pending<Answer> + Send + Sync + 'static) -> Archive {
    Archive { store: Arc::new(Client(begin)), id: ARCHIVE_ID.to_owned() }
}

struct Client<F>(F);

impl<F: Fn(Operation) -> Pending<Answer> + Send + Sync> Store for Client<F> {
    fn put(&self, key: &str, parts: Vec<Bytes>) -> Pending<()> {
        Box::pin(self.0(Operation::Put(key.to_owned(), parts.concat().into())).map_ok(drop))
    }

    fn get(&self, key: &str, bytes: Option<Range<u64>>) -> Pending<Bytes> {
        Box::pin(self.0(Operation::Get(key.to_owned(), bytes)).map_ok(|answer| answer.bytes))
    }

    fn list(&self, directory: &str) -> Pending<Vec<Stored>> {
        Box::pin(self.0(Operation::List(format!("{directory}/"))).map_ok(|answer| answer.listed))
    }

    fn list_top(&self) -> Pending<Vec<String>> {
        Box::pin(future::ok(vec![ARCHIVE_ID.to_owned()]))
    }

    fn delete(&self, key: &str) -> Pending<()> {
        Box::pin(self.0(Operation::Delete(key.to_owned())).map_ok(drop))
    }
}

/// What the store has.
#[derive(Clone, Debug, Default)]
pub(crate) struct Objects(Arc<Mutex<BTreeMap<String, Bytes>>>);

impl Objects {
    /// The archive as an observer sees it: at once, and without faults.
    pub(super) fn observed(&self) -> Archive {
        let objects = self.clone();
        archive(move |operation| Box::pin(future::ready(objects.apply(operation))))
    }

    pub(super) fn size_bytes(&self, key: &str) -> Option<u64> {
        self.0.lock().get(key).map(|bytes| bytes.len() as u64)
    }

    pub(super) fn list(&self, prefix: &str) -> Vec<Stored> {
        let all = self.0.lock();
        let below = all.range(prefix.to_owned()..).take_while(|(key, _)| key.starts_with(prefix));
        below.map(|(key, bytes)| Stored { key: key.clone(), size_bytes: bytes.len() as u64 }).collect()
    }

    pub(super) fn apply(&self, operation: Operation) -> Outcome {
        let mut answer = Answer::default();
        match operation {
            Operation::Put(key, bytes) => drop(self.0.lock().insert(key, bytes)),
            Operation::Delete(key) => drop(self.0.lock().remove(&key)),
            Operation::List(prefix) => answer.listed = self.list(&prefix),
            Operation::Get(key, range) => {
                let whole = self.0.lock().get(&key).cloned().ok_or(StoreError::Missing(key))?;
                let (range, within) = (range.unwrap_or(0..u64::MAX), |at: u64| whole.len().min(at as usize));
                answer.bytes = whole.slice(within(range.start)..within(range.end));
            }
        }
        Ok(answer)
    }
}

/// The primary's archive within the store of its standby.
#[derive(Debug)]
pub(super) struct PrimaryArchive {
    pub(super) objects: Objects,
    /// The manifests that the standby has read. The primary may have deleted them since.
    pub(super) read_manifests: Objects,
    pub(super) down_until_us: u64,
}

impl PrimaryArchive {
    fn apply(&self, operation: Operation) -> Outcome {
        let own = |key: &str| key.replacen(PRIMARY_ID, ARCHIVE_ID, 1);
        match operation {
            Operation::Put(key, bytes) if key.contains("/claims/promoted.") || key.ends_with("/fence") => {
                self.objects.apply(Operation::Put(own(&key), bytes))
            }
            Operation::Put(key, _) | Operation::Delete(key) => panic!("S7: the standby changes {key}"),
            Operation::Get(key, range) => {
                if key.contains("/backups/") {
                    let whole = self.objects.apply(Operation::Get(own(&key), None))?;
                    self.read_manifests.apply(Operation::Put(own(&key), whole.bytes))?;
                }
                self.objects.apply(Operation::Get(own(&key), range))
            }
            Operation::List(prefix) => {
                let shown = |it: Stored| Stored { key: it.key.replacen(ARCHIVE_ID, PRIMARY_ID, 1), ..it };
                Ok(Answer {
                    listed: self.objects.list(&own(&prefix)).into_iter().map(shown).collect(),
                    ..Answer::default()
                })
            }
        }
    }
}

#[derive(Debug)]
pub(crate) struct SimStore {
    /// `None` unless the cluster is a standby.
    pub(super) primary: Option<PrimaryArchive>,
    /// When the objects of that archive reach the standby.
    pub(super) arrivals: Arrivals,
    pub(super) objects: Objects,
    options: ArchiveOptions,
    random: Random,
    pub(super) down_until_us: u64,
    pub(super) is_healed: bool,
}

impl SimStore {
    pub(super) fn new(seed: u64, options: ArchiveOptions) -> SimStore {
        let objects = Objects::default();
        at_once(objects.observed().create()).expect("an observer meets no faults");
        SimStore {
            primary: None,
            arrivals: Arrivals::default(),
            objects,
            options,
            random: Random::new(seed, "store"),
            down_until_us: 0,
            is_healed: false,
        }
    }

    /// Ends all faults, and removes the claim of the clone.
    pub(crate) fn heal(&mut self) {
        (self.is_healed, self.down_until_us) = (true, 0);
        self.arrivals.heal();
        self.objects.0.lock().remove(FOREIGN_CLAIM);
    }

    /// How long an operation or its answer is on its way.
    pub(super) fn delay_us(&mut self) -> u64 {
        self.random.scaled(100..=if self.is_healed { 1_000 } else { self.options.store_us_max })
    }

    /// Also returns the operation if it is to take effect later.
    pub(super) fn serve(&mut self, operation: Operation, now_us: u64) -> (Outcome, Option<Operation>) {
        let failed = || Err(StoreError::Failed("the store has failed".to_owned()));
        if now_us < self.primary_for(&operation).map_or(self.down_until_us, |primary| primary.down_until_us) {
            return (failed(), None);
        }
        if let Operation::Get(key, _) = &operation
            && self.primary_for(&operation).is_some()
            && self.arrivals.is_pending(key, now_us, &mut self.random)
        {
            return (Err(StoreError::Missing(key.clone())), None);
        }
        if self.is_healed || !self.random.one_in(self.options.store_fails_one_in) {
            return (self.apply(operation), None);
        }
        let outcome = match (self.random.below(4), operation) {
            (0, late @ (Operation::Put(..) | Operation::Delete(_))) => return (failed(), Some(late)),
            (1, Operation::Put(key, bytes)) if self.objects.size_bytes(&key).is_none() => {
                sometimes!("archive: the store kept a part of an object");
                self.objects
                    .apply(Operation::Put(key, bytes.slice(..self.random.below(bytes.len() as u64) as usize)))
            }
            (0 | 1, get @ Operation::Get(..)) => self.apply(get).map(|answer| self.corrupt(answer)),
            (2, unanswered) => self.apply(unanswered).and(failed()),
            _ => failed(),
        };
        (outcome, None)
    }

    fn primary_for(&self, operation: &Operation) -> Option<&PrimaryArchive> {
        let (Operation::Put(key, _) | Operation::Get(key, _) | Operation::List(key) | Operation::Delete(key)) =
            operation;
        self.primary.as_ref().filter(|_| key.starts_with(PRIMARY_ID))
    }

    fn apply(&self, operation: Operation) -> Outcome {
        match self.primary_for(&operation) {
            Some(primary) => primary.apply(operation),
            None => self.objects.apply(operation),
        }
    }

    fn corrupt(&mut self, answer: Answer) -> Answer {
        let mut bytes = answer.bytes.to_vec();
        if let Some(at) = self.random.draw().checked_rem(bytes.len() as u64) {
            sometimes!("archive: a download was corrupt");
            bytes[at as usize] ^= 1 << self.random.below(8);
        }
        Answer { bytes: bytes.into(), ..answer }
    }
}

/// The result of work with [`Objects::observed`], which never waits.
pub(super) fn at_once<T>(work: impl Future<Output = T>) -> T {
    futures::FutureExt::now_or_never(work).expect("an observer does not wait")
}

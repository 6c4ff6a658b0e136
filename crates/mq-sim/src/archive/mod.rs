//! Backups, restores and tiered topics. The procedures of `mq-archive` run as the `tasks` of each process, against a
//! simulated `store`. An `operator` asks for them, the `judge` has the rules, and `ending` has the last checks of a run.
//! `standby` runs a second cluster beside the first.

mod arrivals;
mod calls;
mod ending;
mod judge;
mod operator;
mod options;
mod records;
mod shell;
mod standby;
mod store;
mod tasks;
mod tiers;

pub(crate) use calls::LeaderCall;
pub(crate) use ending::check;
pub(crate) use judge::ArchiveJudge;
pub(crate) use operator::RESTORED;
pub(crate) use options::ArchiveOptions;
pub(crate) use shell::Shell;
pub(crate) use standby::live_with_standby;
pub(crate) use store::{SimStore, StoreCall};
pub(crate) use tasks::Wake;

use crate::random::Random;
use mq_types::QuorumId;

/// What a run with an archive has beside its brokers.
#[derive(Debug)]
pub(crate) struct ArchiveWorld {
    options: ArchiveOptions,
    random: Random,
    unreachable_quorum: Option<QuorumId>,
    pub(crate) store: SimStore,
    pub(crate) judge: ArchiveJudge,
}

impl ArchiveWorld {
    pub(crate) fn new(seed: u64, options: ArchiveOptions) -> ArchiveWorld {
        let store = SimStore::new(seed, options);
        ArchiveWorld {
            options,
            random: Random::new(seed, "operator"),
            unreachable_quorum: None,
            judge: ArchiveJudge::new(store.objects.clone()),
            store,
        }
    }
}

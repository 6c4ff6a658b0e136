//! The broker's side of consumer groups and transactions: it calls their coordinators, and carries out what they decide.
//! The rules are in `mq-groups`.

pub(crate) mod classic_members;
pub(crate) mod coordinators;
pub(crate) mod group_lag;
pub(crate) mod group_positions;
pub(crate) mod orphans;
pub(crate) mod producer_ids;
pub(crate) mod transactions;

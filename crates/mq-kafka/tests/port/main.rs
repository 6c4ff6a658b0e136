//! The Kafka port of brokers in this process, request by request. `tests/clients/kafka` has Kafka's real clients.

mod access;
mod acls;
mod administration;
mod alarm;
mod client;
mod cluster;
mod configs;
mod connections;
mod forgotten;
mod group_tools;
mod groups;
mod in_sync;
mod logins;
mod permissions;
mod records;
mod running;
mod share_groups;
mod tools;
mod transactions;

pub(crate) use mq_testkit::within;

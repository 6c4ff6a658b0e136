//! Simulates whole clusters in one thread and in virtual time, with faults drawn from a seed. This is the second shell
//! around the engine, beside `mq-node`.
//!
//! Engines, Raft and logs are the real ones. Disks are in memory and know which data is synced; the network and the
//! clocks are simulated. `mq-checker` judges the recorded history of a run. The same seed always gives the same run.
//!
//! Reading order: `run_config` (what a run is like), `run` and `world` (how it proceeds), `broker` and `shard` (the
//! counterpart of `mq-node`), `faults`, `network`, `disk`, `flip_policy` and `time` (what goes wrong), `clients` (the
//! users of the cluster), `queue_judge` and `healing_checks` (what queues and healing promise), `liveness` (what must
//! hold in the end), `runner` (many seeds), `mutants` (the hunt for planted bugs). `archive` has all
//! that concerns backups and tiered topics. `lasting_fault`, `condition` and `service` are about faults that stay.
//! `upgrade` has the levels of a run, `schedules` its recurring schedules, and `named_jobs` its jobs with names and outcomes.

mod archive;
mod bit_flips;
mod broker;
mod client_api;
mod client_requests;
mod clients;
mod committed_batches;
mod compaction;
mod condition;
mod context;
mod coordinator_states;
mod deletion;
mod disk;
mod disk_loss;
mod engine_events;
mod event_queue;
mod failover;
mod fault_kind;
mod faults;
mod feature;
mod fetch;
mod flip_policy;
mod healing;
mod healing_checks;
mod history;
mod job;
mod journal_damage;
mod journal_flips;
mod keyed_calls;
mod lasting_fault;
mod ledger;
mod liveness;
mod log_reads;
pub mod markers;
pub mod mutants;
mod named_jobs;
mod network;
mod payload;
mod peers;
mod progress;
mod queue_judge;
mod queue_reads;
mod random;
mod redundancy;
pub mod report;
mod run;
mod run_config;
mod run_stats;
pub mod runner;
mod schedules;
mod service;
mod shard;
mod sleep;
mod stored_files;
mod time;
mod trace;
mod transcript;
mod turn;
mod upgrade;
mod world;

pub use fault_kind::FaultKind;
pub use feature::Feature;
pub use run::{Outcome, run};
pub use run_config::{RunConfig, Scenario};
pub use run_stats::RunStats;
pub use transcript::{Transcript, TranscriptDetail};

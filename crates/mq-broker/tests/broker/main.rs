//! A whole broker on a real disk, called as a front end calls it.

mod clock;
mod cluster;
mod copies;
mod corruption;
mod cuts;
mod data_dir;
mod forward;
mod groups;
mod health;
mod limits;
mod lost_majority;
mod memory;
mod metrics;
mod options;
mod orphans;
mod peers;
mod produce;
mod queues;
mod read;
mod rebalance;
mod resumed_searches;
mod running;
mod safe_recovery;
mod shards;
mod stop;
mod topics;

//! Three real brokers under load, while processes, disks and the network fail. `mq-checker` judges what the clients
//! were told, and what is on the disks of all replicas in the end.
//!
//! Each scenario shows that its fault had an effect, and that all producers work again before the next one. No time is
//! asserted. The printed gaps include the pauses of the light load; the benchmark `replicate` measures them exactly.

mod disks;
mod final_logs;
mod group;
mod history;
mod links;
mod numbered_lines;
mod processes;
mod proxy;
mod run;
mod upgrades;
mod workload;

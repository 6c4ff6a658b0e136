//! The tests of the public interface, in one binary. Crashes at every point are in `tests/crash`.

mod damage;
#[path = "../fixture/mod.rs"]
mod fixture;
#[path = "../fixture/old_format.rs"]
mod old_format;
mod shard_rules;
mod sized_log;
mod watched_disk;

mod closed_logs;
mod concurrent_syncs;
mod damaged_replica;
mod direct_writes;
mod disk_conformance;
mod disk_errors;
mod file_checks;
mod forgeries;
mod format_1;
mod full_disk;
mod golden;
mod healing;
mod inspect;
mod journal;
mod log_end;
mod lost_ends;
mod many_logs;
mod memory_tail;
mod properties;
mod put_back;
mod read_cost;
mod reader;
mod recovery;
mod repair;
mod rot;
mod scrub;
mod state_recovery;
mod store;
mod write_cost;
mod writes;

//! Crashes of a store at any point. After a restart the store holds everything that completed rounds wrote, possibly
//! all or a prefix of the interrupted round, and nothing else.

mod compaction;
#[path = "../fixture/mod.rs"]
mod fixture;
mod format_1;
mod offline_tools;
#[path = "../fixture/old_format.rs"]
mod old_format;
mod operations;
mod scenario;
mod states;
mod truncation;

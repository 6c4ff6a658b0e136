//! The present `mqd` opens data directories of format 1, and serves all that the programs of that format have read from
//! them. `tests/fixtures/format-1/make.sh` has written both.

mod conversion;
mod old_directory;
mod use_afterwards;

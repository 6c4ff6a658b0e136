//! Fuzzes the manifests of backups: `cargo fuzz` feeds it; built otherwise, it replays the files it is given.
#![cfg_attr(fuzzing, no_main)]

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(|data: &[u8]| mq_fuzz::archive_manifest::check(data));

#[cfg(not(fuzzing))]
fn main() -> std::io::Result<()> {
    mq_fuzz::replay("archive_manifest")
}

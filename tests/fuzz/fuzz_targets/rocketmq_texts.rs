//! Fuzzes RocketMQ's handles and signatures: `cargo fuzz` feeds it; built otherwise, it replays the files it is given.
#![cfg_attr(fuzzing, no_main)]

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(|data: &[u8]| mq_fuzz::rocketmq_texts::check(data));

#[cfg(not(fuzzing))]
fn main() -> std::io::Result<()> {
    mq_fuzz::replay("rocketmq_texts")
}

//! Fuzz targets. Each is a function from bytes to checks, in a module of its own, together with its first inputs.
//! `cargo fuzz` runs it on generated inputs, and a test runs it on every file of its corpus.
//!
//! A target checks what holds for **any** input. The result of a particular input is checked by the crates' own tests.

pub mod address_list;
pub mod amqp_frames;
pub mod archive_manifest;
pub mod archive_object;
pub mod batch_decoder;
pub mod client_hello;
pub mod condition;
/// A program's modules cannot be imported, so the source is included.
#[path = "../../../crates/mqd/src/config/mod.rs"]
#[expect(dead_code, unused_imports, reason = "the program uses all of it")]
mod config;
pub mod configuration;
mod damage;
pub mod http_request;
mod input;
pub mod kafka_request;
mod live_broker;
pub mod log_operations;
pub mod peer_message;
mod recovered;
pub mod remoting_frames;
pub mod rocketmq_texts;
pub mod segment_recovery;
pub mod state_log;
mod written;
pub mod zmtp_frames;

use std::path::{Path, PathBuf};

/// A fuzz target.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// The name of the target's program and of its corpus directory.
    pub name: &'static str,
    /// Checks one input, and panics if something does not hold.
    pub check: fn(&[u8]),
    /// The inputs that fuzzing begins with.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

/// All fuzz targets.
pub const TARGETS: [Target; 18] = [
    Target { name: "batch_decoder", check: batch_decoder::check, seeds: batch_decoder::seeds },
    Target { name: "segment_recovery", check: segment_recovery::check, seeds: segment_recovery::seeds },
    Target { name: "state_log", check: state_log::check, seeds: state_log::seeds },
    Target { name: "configuration", check: configuration::check, seeds: configuration::seeds },
    Target { name: "log_operations", check: log_operations::check, seeds: log_operations::seeds },
    Target { name: "peer_message", check: peer_message::check, seeds: peer_message::seeds },
    Target { name: "amqp_frames", check: amqp_frames::check, seeds: amqp_frames::seeds },
    Target { name: "kafka_request", check: kafka_request::check, seeds: kafka_request::seeds },
    Target { name: "condition", check: condition::check, seeds: condition::seeds },
    Target { name: "rocketmq_texts", check: rocketmq_texts::check, seeds: rocketmq_texts::seeds },
    Target { name: "remoting_json", check: remoting_frames::check_json, seeds: remoting_frames::json_seeds },
    Target {
        name: "remoting_binary",
        check: remoting_frames::check_binary,
        seeds: remoting_frames::binary_seeds,
    },
    Target { name: "zmtp_frames", check: zmtp_frames::check, seeds: zmtp_frames::seeds },
    Target { name: "http_request", check: http_request::check, seeds: http_request::seeds },
    Target { name: "archive_object", check: archive_object::check, seeds: archive_object::seeds },
    Target { name: "archive_manifest", check: archive_manifest::check, seeds: archive_manifest::seeds },
    Target { name: "client_hello", check: client_hello::check, seeds: client_hello::seeds },
    Target { name: "address_list", check: address_list::check, seeds: address_list::seeds },
];

impl Target {
    /// The directory of the target's corpus, which need not exist.
    #[must_use]
    pub fn corpus(&self) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(self.name)
    }
}

/// Runs a target without a fuzzer: `NAME FILE...` checks these files, and `NAME --seeds DIR` writes the inputs that
/// fuzzing begins with.
///
/// # Errors
/// A file cannot be read or written.
pub fn replay(name: &str) -> std::io::Result<()> {
    let target = TARGETS.iter().find(|target| target.name == name).expect("every program is in the list");
    let mut arguments = std::env::args_os().skip(1).peekable();
    if arguments.next_if(|argument| argument == "--seeds").is_some() {
        let directory = PathBuf::from(arguments.next().unwrap_or_else(|| ".".into()));
        for (number, seed) in (target.seeds)().iter().enumerate() {
            std::fs::write(directory.join(format!("seed-{number:03}")), seed)?;
        }
        return Ok(());
    }
    for path in arguments {
        (target.check)(&std::fs::read(&path)?);
        println!("{}: good", path.display());
    }
    Ok(())
}

#[cfg(test)]
mod tests;

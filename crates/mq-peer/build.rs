//! Generates the Rust code of the protocol between brokers from `proto/mq/peer`.

use std::{env, error::Error, path::PathBuf};

const FILES: [&str; 2] = ["mq/peer/v1/peer.proto", "mq/peer/v1/forward.proto"];

fn main() -> Result<(), Box<dyn Error>> {
    let root = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?).join("../../proto");
    println!("cargo::rerun-if-changed={}", root.join("mq/peer").display());
    let mut config = prost_build::Config::new();
    config.btree_map(["."]).boxed(".mq.peer.v1.Raft.snapshot");
    config.compile_fds(protox::compile(FILES, [&root])?)?;
    Ok(())
}

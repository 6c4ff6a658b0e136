//! Generates the messages from `proto/rocketmq`.

use protox::prost::Message;
use std::{env, error::Error, fs, path::PathBuf};

fn main() -> Result<(), Box<dyn Error>> {
    let root = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?).join("../../proto/rocketmq");
    println!("cargo::rerun-if-changed={}", root.display());
    let descriptors = protox::compile(["messaging.proto"], [&root])?;
    fs::write(PathBuf::from(env::var("OUT_DIR")?).join("descriptors.bin"), descriptors.encode_to_vec())?;
    Ok(prost_build::Config::new()
        .enable_type_names()
        .bytes(["."])
        .btree_map(["."])
        .compile_fds(descriptors)?)
}

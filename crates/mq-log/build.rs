//! Generates the messages of state logs from `proto/mq/store/v1`.

use std::{env, error::Error, path::PathBuf};

const FILE: &str = "mq/store/v1/state_log.proto";

fn main() -> Result<(), Box<dyn Error>> {
    let root = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?).join("../../proto");
    println!("cargo::rerun-if-changed={}", root.join(FILE).display());

    let descriptors = protox::compile([FILE], [&root])?;
    Ok(prost_build::Config::new().compile_fds(descriptors)?)
}

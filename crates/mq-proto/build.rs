//! Generates the Rust code of the public API from `proto/`. No installed protobuf compiler is needed.

#[path = "build/unary.rs"]
mod unary;

use std::{env, error::Error, fs, path::PathBuf};

use protox::{prost::Message, prost_reflect::DescriptorPool};

/// The files with services that brokers serve, and their imports.
const FILES: [&str; 16] = [
    "mq/v1/access_service.proto",
    "mq/v1/admin_service.proto",
    "mq/v1/backup_service.proto",
    "mq/v1/cluster_service.proto",
    "mq/v1/consumer_service.proto",
    "mq/v1/error.proto",
    "mq/v1/exchange_service.proto",
    "mq/v1/group_service.proto",
    "mq/v1/job_service.proto",
    "mq/v1/producer_service.proto",
    "mq/v1/queue_service.proto",
    "mq/v1/record.proto",
    "mq/v1/schedule_service.proto",
    "mq/v1/search_service.proto",
    "mq/v1/stats_service.proto",
    "mq/v1/transaction_service.proto",
];

fn main() -> Result<(), Box<dyn Error>> {
    let root = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?).join("../../proto");
    println!("cargo::rerun-if-changed={}", root.join("mq/v1").display());

    let descriptors = protox::compile(FILES, [&root])?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(out.join("descriptors.bin"), descriptors.encode_to_vec())?;

    let mut config = prost_build::Config::new();
    config.enable_type_names(); // the codec finds the schema of a request by its name
    let pool = DescriptorPool::from_file_descriptor_set(descriptors.clone())?;
    tonic_prost_build::configure()
        .bytes(".") // decoded keys and values share the buffer of the request
        .btree_map(".") // equal messages have equal bytes
        .generate_default_stubs(true) // a server that is written for a test implements only the calls that it needs
        .codec_path("crate::codec::BoundedCodec")
        .compile_fds_with_config(descriptors, config)?;

    let generated = out.join("mq.v1.rs");
    let code = unary::with_shared_path(&fs::read_to_string(&generated)?, unary_count(&pool));
    fs::write(&generated, code)?;
    Ok(())
}

fn unary_count(pool: &DescriptorPool) -> usize {
    let methods = pool.services().flat_map(|service| Vec::from_iter(service.methods()));
    methods.filter(|method| !method.is_client_streaming() && !method.is_server_streaming()).count()
}

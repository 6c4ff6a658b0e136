//! Generates the Rust code of the public API from `proto/`. No installed protobuf compiler is needed.

#[path = "build/defaults.rs"]
mod defaults;
#[path = "build/unary.rs"]
mod unary;

use std::{env, error::Error, fs, path::PathBuf};

use protox::{prost::Message, prost_reflect::DescriptorPool};

/// The files with services that brokers serve, and their imports.
const FILES: [&str; 14] = [
    "mq/v1/access_service.proto",
    "mq/v1/admin_service.proto",
    "mq/v1/backup_service.proto",
    "mq/v1/cluster_service.proto",
    "mq/v1/consumer_service.proto",
    "mq/v1/error.proto",
    "mq/v1/exchange_service.proto",
    "mq/v1/group_service.proto",
    "mq/v1/producer_service.proto",
    "mq/v1/queue_service.proto",
    "mq/v1/record.proto",
    "mq/v1/search_service.proto",
    "mq/v1/stats_service.proto",
    "mq/v1/transaction_service.proto",
];

/// The messages and enums that were released without `#[non_exhaustive]`, which cannot be added later. This list never grows.
const EXHAUSTIVE: &str = include_str!("build/exhaustive.txt");

/// `ReceiveRequest` was released with `Eq` and `Hash`, which prost does not derive for anything that contains a list of
/// messages.
const HASHABLE: [&str; 3] = ["CommitOffsets", "ReceiveRequest", "Release"];

fn main() -> Result<(), Box<dyn Error>> {
    let root = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?).join("../../proto");
    println!("cargo::rerun-if-changed={}", root.join("mq/v1").display());

    let descriptors = protox::compile(FILES, [&root])?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(out.join("descriptors.bin"), descriptors.encode_to_vec())?;

    let mut config = prost_build::Config::new();
    config.enable_type_names(); // the codec finds the schema of a request by its name
    let pool = DescriptorPool::from_file_descriptor_set(descriptors.clone())?;
    for name in growing_types(&pool) {
        config.type_attribute(format!(".mq.v1.{name}"), "#[non_exhaustive]");
    }
    for name in HASHABLE {
        config.type_attribute(format!(".mq.v1.{name}"), "#[derive(Eq, Hash)]");
    }
    tonic_prost_build::configure()
        .bytes(".") // decoded keys and values share the buffer of the request
        .btree_map(".") // equal messages have equal bytes
        .codec_path("crate::codec::BoundedCodec")
        .compile_fds_with_config(descriptors, config)?;

    let generated = out.join("mq.v1.rs");
    let code = defaults::with_defaults(&fs::read_to_string(&generated)?);
    let code = unary::with_shared_path(&code, unary_count(&pool));
    fs::write(&generated, with_aliases(code, &pool))?;
    Ok(())
}

/// The types that may gain members after their release. prost applies a message's attributes to its oneofs too.
fn growing_types(pool: &DescriptorPool) -> Vec<String> {
    let mut names = vec!["ReceiveRequest.action".to_owned()];
    for file in pool.files().filter(|file| file.package_name() == "mq.v1") {
        names.extend(file.messages().map(|message| message.name().to_owned()));
        names.extend(file.enums().map(|enumeration| enumeration.name().to_owned()));
    }
    names.retain(|name| !EXHAUSTIVE.split_whitespace().any(|released| released == name));
    names
}

fn unary_count(pool: &DescriptorPool) -> usize {
    let methods = pool.services().flat_map(|service| Vec::from_iter(service.methods()));
    methods.filter(|method| !method.is_client_streaming() && !method.is_server_streaming()).count()
}

/// Lets `from_str_name` take the former names of enum values. Of several names for one number, prost knows the first.
fn with_aliases(mut code: String, pool: &DescriptorPool) -> String {
    for enumeration in pool.all_enums() {
        let values = &enumeration.enum_descriptor_proto().value;
        for (position, alias) in values.iter().enumerate() {
            if let Some(first) = values[..position].iter().find(|value| value.number == alias.number) {
                let arm = format!("\"{}\" =>", first.name());
                assert!(code.contains(&arm), "prost has generated no match arm {arm}");
                code = code.replace(&arm, &format!("\"{}\" | {arm}", alias.name()));
            }
        }
    }
    code
}

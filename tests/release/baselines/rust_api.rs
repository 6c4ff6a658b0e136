//! The public items of `mq-client` and `mq-proto`, with the types of `mq-types` that they expose.
//!
//! The sources are parsed, because rustdoc's JSON needs a nightly compiler. What only a compiler knows, such as whether a
//! future is `Send`, is checked by `frozen_program` and `first_client`.

mod items;
mod program;
mod sources;
mod spelling;

use super::baseline::{Baseline, Facts};
use super::{in_repository, read};
use sources::Sources;

/// The crates of others whose types are in public signatures. A program must use the same major version.
const PUBLIC_DEPENDENCIES: [&str; 5] = ["bytes", "futures", "prost", "prost-types", "tonic"];

#[test]
fn the_public_rust_items_keep_their_baselines() {
    let sources = Sources::read(&in_repository("crates"), mq_proto::GENERATED_CODE);
    let mut client = items::public_items(&sources, "mq_client");
    let proto = items::public_items(&sources, "mq_proto");
    client.facts.extend(dependency_facts());
    Baseline::named("mq-client").check(&client.facts);
    Baseline::named("mq-proto").check(&proto.facts);

    // An older line of the program still holds, because it was compiled together with this test.
    Baseline::named("program").check_or(&(&client.program | &proto.program), |_| true);
}

fn dependency_facts() -> Facts {
    let manifest: toml::Table = read(&in_repository("Cargo.toml")).parse().expect("the manifest is TOML");
    let fact = |name: &str| {
        let entry = &manifest["workspace"]["dependencies"][name];
        let version = entry.get("version").unwrap_or(entry).as_str().expect("a version is a text");
        let compatible = version.split('.').take(if version.starts_with("0.") { 2 } else { 1 });
        format!("dependency {name} {}", Vec::from_iter(compatible).join("."))
    };
    PUBLIC_DEPENDENCIES.into_iter().map(fact).collect()
}

//! The layer table: which of our crates may import which. The table is written down here and nowhere else.
//!
//! Only dependencies in the manifests are checked, not `use` lines. Dev-dependencies are exempt: a test may use crates
//! of higher layers.

use std::fmt::Write;

use cargo_metadata::{DependencyKind, Metadata};

use crate::tidy::Finding;

/// Which of our own crates a crate may import.
#[derive(Clone, Copy)]
enum Imports {
    /// Every crate of a lower layer; never a sibling.
    Lower,
    /// Only the crates listed, which must be in lower layers too.
    Only(&'static [&'static str]),
}

use Imports::{Lower, Only};

/// Every crate with its layer, highest first. Crates of one layer never import each other.
const TABLE: &[(u8, &str, Imports)] = &[
    (14, "mq-benches", Lower),
    (13, "mq-tests", Lower),
    (13, "mq-fuzz", Lower),
    (13, "mq-examples", Only(&["mq-client"])),
    (12, "mqd", Lower),
    (
        11,
        "mq-http",
        Only(&["mq-broker", "mq-grpc", "mq-management", "mq-notation", "mq-port", "mq-types", "mq-proto"]),
    ),
    (
        10,
        "mq-grpc",
        Only(&[
            "mq-broker",
            "mq-exchanges",
            "mq-management",
            "mq-notation",
            "mq-port",
            "mq-state-files",
            "mq-types",
            "mq-proto",
        ]),
    ),
    (10, "mq-kafka", Only(&["mq-broker", "mq-kafka-wire", "mq-port", "mq-types"])),
    (10, "mq-amqp", Only(&["mq-amqp-wire", "mq-broker", "mq-exchanges", "mq-port", "mq-types"])),
    (10, "mq-rocketmq", Only(&["mq-amqp-wire", "mq-broker", "mq-port", "mq-proto", "mq-types"])),
    (10, "mq-zmtp", Only(&["mq-broker", "mq-port", "mq-types"])),
    (10, "mq-testkit", Only(&["mq-broker", "mq-exchanges", "mq-port", "mq-types", "mq-wait"])),
    (9, "mq-management", Only(&["mq-amqp-wire", "mq-broker", "mq-exchanges", "mq-state-files", "mq-types"])),
    (8, "mq-state-files", Only(&["mq-broker", "mq-notation", "mq-types"])),
    (8, "mq-port", Only(&["mq-broker"])),
    (8, "mq-exchanges", Only(&["mq-amqp-wire", "mq-auth", "mq-broker", "mq-types"])),
    (7, "mq-broker", Lower),
    (6, "mq-node", Lower),
    (6, "mq-sim", Lower),
    (
        6,
        "mqctl",
        Only(&[
            "mq-amqp-wire",
            "mq-archive",
            "mq-store",
            "mq-client",
            "mq-controller",
            "mq-kafka-wire",
            "mq-log",
            "mq-model",
            "mq-notation",
            "mq-tls",
            "mq-types",
            "mq-proto",
            "mqctl-args",
        ]),
    ),
    (5, "mq-peer", Only(&["mq-controller", "mq-engine", "mq-model", "mq-types"])),
    (5, "mq-writer", Lower),
    (4, "mq-engine", Only(&["mq-controller", "mq-groups", "mq-model", "mq-queues", "mq-raft", "mq-types"])),
    (4, "mq-archive", Only(&["mq-log", "mq-model", "mq-proto", "mq-queues", "mq-types"])),
    (3, "mq-auth", Only(&["mq-model", "mq-platform", "mq-tls", "mq-types"])),
    (3, "mq-controller", Only(&["mq-model", "mq-types"])),
    (3, "mq-groups", Only(&["mq-kafka-wire", "mq-model", "mq-types"])),
    (3, "mq-queues", Only(&["mq-amqp-wire", "mq-queue-filter", "mq-model", "mq-types"])),
    (2, "mqctl-args", Only(&["mq-client", "mq-notation"])),
    (2, "mq-model", Only(&["mq-amqp-wire", "mq-cron", "mq-queue-filter", "mq-types"])),
    (1, "mq-tls", Lower),
    (1, "mq-raft", Lower),
    (1, "mq-store", Lower),
    (1, "mq-log", Lower),
    (1, "mq-client", Lower),
    (1, "mq-search-filter", Lower),
    (1, "mq-queue-filter", Lower),
    (1, "mq-notation", Lower),
    (1, "mq-checker", Lower),
    (0, "mq-types", Lower),
    (0, "mq-platform", Lower),
    (0, "mq-cron", Lower),
    (0, "mq-proto", Lower),
    (0, "mq-kafka-wire", Lower),
    (0, "mq-amqp-wire", Lower),
    (0, "mq-wait", Lower),
    (0, "xtask", Lower),
];

/// Whether the rules on shape hold for a crate: the model, the state machines, the engine, and the shell that is shipped.
pub(crate) fn has_shape_rules(name: &str) -> bool {
    let is_exempt = ["mq-archive", "mq-peer", "mq-writer", "mq-sim", "mqctl"].contains(&name);
    !is_exempt && entry(name).is_some_and(|(layer, _)| (2..=11).contains(&layer))
}

/// One of our crates and its imports among the others.
#[derive(Debug, Clone)]
pub struct Crate {
    /// The package name.
    pub name: String,
    /// The path of the manifest, relative to the repository.
    pub manifest: String,
    /// Our own crates among the dependencies and build-dependencies.
    pub imports: Vec<String>,
}

/// All crates of the workspace, sorted by name.
#[must_use]
pub fn crates(metadata: &Metadata) -> Vec<Crate> {
    let root = &metadata.workspace_root;
    let mut crates: Vec<Crate> = metadata
        .workspace_packages()
        .iter()
        .map(|package| {
            let manifest = package.manifest_path.strip_prefix(root).unwrap_or(&package.manifest_path);
            let ours = package
                .dependencies
                .iter()
                .filter(|d| d.path.is_some() && d.kind != DependencyKind::Development);
            let mut imports: Vec<String> = ours.map(|dependency| dependency.name.clone()).collect();
            imports.sort();
            imports.dedup();
            Crate { name: package.name.to_string(), manifest: manifest.to_string(), imports }
        })
        .collect();
    crates.sort_by(|a, b| a.name.cmp(&b.name));
    crates
}

/// Finds every import that the table forbids, and every crate that is missing from the table.
#[must_use]
pub fn check(crates: &[Crate]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for importer in crates {
        let Some((layer, allowed)) = entry(&importer.name) else {
            let message =
                format!("crate {} has no layer; add it to the table in xtask/src/layers.rs", importer.name);
            findings.push(Finding::new("layer", &importer.manifest, 1, &importer.name, message));
            continue;
        };
        for import in &importer.imports {
            if let Some(wrong) = violation(layer, allowed, import) {
                let message = format!("{} (L{layer}) imports {import}, {wrong}", importer.name);
                findings.push(Finding::new("layer", &importer.manifest, 1, import, message));
            }
        }
    }
    findings
}

/// Why a crate of `layer` may not import `import`, and what to do instead; `None` if the import is allowed.
fn violation(layer: u8, allowed: Imports, import: &str) -> Option<String> {
    let (import_layer, _) = entry(import)?; // a crate without a layer is a finding of its own
    if import_layer >= layer {
        return Some(format!(
            "which is in L{import_layer}: imports go down; move the shared part to a lower layer"
        ));
    }
    match allowed {
        Only(list) if !list.contains(&import) => {
            Some(format!("but may import {} only; reach it through those", list.join(", ")))
        }
        Only(_) | Lower => None,
    }
}

fn entry(name: &str) -> Option<(u8, Imports)> {
    TABLE.iter().find(|(_, known, _)| *known == name).map(|(layer, _, imports)| (*layer, *imports))
}

/// Prints the table, highest layer first, with the present imports of each crate.
#[must_use]
pub fn render(metadata: &Metadata) -> String {
    let crates = crates(metadata);
    let mut text = String::new();
    for (layer, name, allowed) in TABLE {
        let allowed = match allowed {
            Lower if *layer == 0 => "nothing of ours".to_owned(),
            Lower => "lower layers".to_owned(),
            Only(list) => list.join(", "),
        };
        let today = match crates.iter().find(|known| known.name == *name) {
            None => "(not built yet)".to_owned(),
            Some(known) if known.imports.is_empty() => "nothing of ours".to_owned(),
            Some(known) => known.imports.join(", "),
        };
        writeln!(text, "L{layer}  {name:<11} may import {allowed:<40} imports {today}")
            .expect("a String takes any text");
    }
    text
}

//! Generates `docs/reference/broker-configs.md` from the table of keys, and compares the committed page with it.

mod limits;

use crate::cli::Cli;
use crate::config::Config;
use crate::config::declare::Key;
use crate::config::environment::{PREFIX, variable};
use crate::config::table::KEYS;
use clap::Parser;
use std::path::Path;

const PAGE: &str = "docs/reference/broker-configs.md";
const UPDATE: &str = "MQ_UPDATE=1 cargo test -p mqd --bin mqd reference";
const INTRODUCTION: &str = "\
A key can be set in four places. Each overrides those above it:

| place | example |
|---|---|
| a default set by the container image | `MQ_DEFAULT__GRPC__LISTEN=0.0.0.0:9650` |
| the TOML file of `mqd --config FILE` | `listen = \"127.0.0.1:9650\"` under `[grpc]` |
| the environment | `MQ__GRPC__LISTEN=127.0.0.1:9650` |
| a flag, where the key has one | `--grpc-listen 127.0.0.1:9650` |

`mqd --print-config` shows every value with its source, and `mqd --check-config` checks them. Keys are read at startup.
An unknown key or an invalid value prevents the broker from starting.

A size is written as `\"64KiB\"`, `\"16MiB\"` or a number of bytes, and a duration as `\"30s\"` or `\"1h 30m\"`. A list is a
TOML array, or a comma-separated string.
";

fn page() -> String {
    let mut page = format!(
        "# Broker configuration\n\nThis page is generated from `crates/mqd/src/config/table.rs`. Do not edit it; update it \
         with\n`{UPDATE}`.\n\n{INTRODUCTION}\n"
    );
    let sections = Vec::from_iter(KEYS.chunk_by(|one, next| one.split().0 == next.split().0));
    let links = sections.iter().map(|keys| format!("[{0}](#{0})", keys[0].split().0));
    page += &format!("Sections: {}.\n", Vec::from_iter(links).join(", "));
    for keys in sections {
        page += &format!("\n## {}\n", keys[0].split().0);
        page.extend(keys.iter().copied().map(entry));
    }
    page
}

fn entry(key: &Key) -> String {
    let expected = key.field.expects();
    // The examples of sizes and durations are the defaults, which have their own line.
    let has_unit = expected.starts_with("a size") || expected.starts_with("a duration");
    let kind = expected.split_once(", such as").filter(|_| has_unit).map_or(&*expected, |(kind, _)| kind);
    let mut facts = vec![
        format!("- Type: {}", escaped(kind)),
        format!("- Default: `{}`", key.field.to_toml(&mut Config::default())),
        format!("- Environment: `{}`", variable(PREFIX, key.name)),
    ];
    let cli = Cli::parse_from(["mqd"]);
    let flags = cli.serve.settings().into_iter().filter(|(_, name, _)| *name == key.name);
    facts.extend(flags.map(|(flag, ..)| format!("- Flag: `{flag}`")));
    format!("\n### `{}`\n\n{}\n\n{}\n", key.name, escaped(&key.meaning()), facts.join("\n"))
}

/// Escapes the characters that Markdown would take for emphasis, links, tags or formulas.
fn escaped(text: &str) -> String {
    ["\\", "*", "[", "<", "$"]
        .iter()
        .fold(text.to_owned(), |text, mark| text.replace(mark, &format!("\\{mark}")))
}

#[test]
fn the_committed_page_is_up_to_date() {
    compare_with_committed(PAGE, &page());
}

fn compare_with_committed(page: &str, generated: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(page);
    if std::env::var_os("MQ_UPDATE").is_some_and(|value| value == "1") {
        std::fs::write(&path, generated).expect("the page can be written");
    }
    let committed = std::fs::read_to_string(&path).expect("the page is committed");
    let difference =
        committed.lines().zip(generated.lines()).find(|(committed, generated)| committed != generated);
    assert!(committed == generated, "{page} is out of date, first at {difference:?}; run: {UPDATE}");
}

//! Prints the effective configuration as TOML that mqd can load again: every key with its meaning, value and source.

use super::table::KEYS;
use super::{LoadedConfig, SECRET_KEYS};
use std::fmt::Write;

const HEADING: &str = "\
# The configuration of mqd: every key with its meaning, its value, and the source of the value.
# Flags override environment variables, which override the file (mqd --config FILE).
# The environment variable of grpc.listen is MQ__GRPC__LISTEN; those of other keys are named likewise.
# MQ_DEFAULT__GRPC__LISTEN and the like replace a default, and the file overrides them. The image sets some.
";

const EMPTY_TEXT: &str = "\"\"";

/// The configuration as TOML.
pub(crate) fn print(loaded: &LoadedConfig) -> String {
    let mut config = loaded.config.clone();
    let mut text = HEADING.to_owned();
    let mut open_section = "";
    for key in KEYS.iter() {
        let (section, name) = key.split();
        if section != open_section {
            open_section = section;
            write!(text, "\n[{section}]\n").expect("a String takes everything");
        }
        for line in key.meaning().lines() {
            writeln!(text, "# {line}").expect("a String takes everything");
        }
        let value = key.field.to_toml(&mut config);
        let source = loaded.source(key.name);
        let line = match SECRET_KEYS.contains(&key.name) && value != EMPTY_TEXT {
            true => format!("# {name} is set by {source}, and is not shown"),
            false => format!("{name} = {value} # {source}"),
        };
        writeln!(text, "{line}").expect("a String takes everything");
    }
    assert_eq!(config, loaded.config, "printing changes nothing");
    text
}

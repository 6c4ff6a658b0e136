//! The versions rise with the level, and the programs show both.

use std::process::Command;

use mq_tests::process::program;
use mq_types::Levels;

use super::{in_repository, read};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const LEVEL: u32 = Levels::SUPPORTED.newest.0;

#[test]
fn the_versions_follow_the_level() {
    assert!(VERSION.starts_with(&format!("0.{LEVEL}.")), "set the version in Cargo.toml to 0.{LEVEL}.0");

    // A dependency on "0.1" matches no other minor version.
    for library in ["mq-client", "mq-proto", "mq-types"] {
        let path = in_repository(&format!("crates/{library}/Cargo.toml"));
        let manifest: toml::Table = read(&path).parse().expect("a manifest is TOML");
        let expected = format!("0.1.{LEVEL}");
        assert_eq!(manifest["package"]["version"].as_str(), Some(expected.as_str()), "{library}");
    }
}

#[test]
fn the_programs_show_the_version_with_the_level() {
    for (name, argument) in [("mqd", "--version"), ("mqctl", "--version"), ("mqctl", "version")] {
        let ran = Command::new(program(name)).env_clear().arg(argument).output().expect("the program starts");
        assert_eq!(String::from_utf8_lossy(&ran.stdout), format!("{name} {VERSION} (level {LEVEL})\n"));
    }
}

#[test]
fn the_files_for_operators_name_the_version() {
    for (file, expected) in [
        ("CHANGELOG.md", format!("\n## 0.{LEVEL}\n")),
        ("docs/operate/upgrade.md", format!("\n| 0.{LEVEL} | {LEVEL} |")),
        ("deploy/kubernetes.yaml", format!("/mq:{VERSION}\n")),
        ("deploy/chart/Chart.yaml", format!("\nversion: {VERSION}\nappVersion: {VERSION}\n")),
    ] {
        assert!(read(&in_repository(file)).contains(&expected), "{file} lacks {expected:?}");
    }
}

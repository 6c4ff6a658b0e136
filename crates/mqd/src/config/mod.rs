//! Loads the configuration. Each source overrides those before it: the defaults, an image's defaults
//! (`MQ_DEFAULT__SECTION__KEY`), one TOML file, `MQ__SECTION__KEY` in the environment, and flags.
//!
//! No other module reads these sources. Whatever it returns has been checked; nothing is started here.
//!
//! A *problem* keeps mqd from starting, and a *warning* does not. Each is a message that says where the mistake is and
//! what to write instead.

mod check;
pub(crate) mod declare;
mod drop_in;
pub(crate) mod environment;
mod file;
pub(crate) mod first_start;
mod image;
mod key;
mod log_level;
mod message;
mod print;
mod setting;
mod suggest;
pub(crate) mod table;
mod web;

pub(crate) use drop_in::{Declared, DeclaredTopic, DeclaredUser};
use key::RawValue;
pub(crate) use log_level::{LogFormat, LogLevel};
use message::{did_you_mean, shown};
pub(crate) use print::print;
use setting::{Setting, Source};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;
use table::KEYS;
pub(crate) use table::{Config, InitialPassword};

/// The smallest memory limit that a broker works with.
pub(crate) const MEMORY_BYTES_MIN: u64 = 128 << 20;

/// The keys whose values are never printed.
const SECRET_KEYS: [&str; 2] = ["security.initial_password", "peer.secret"];

/// After this many problems the rest of the settings is not checked: the file is probably no configuration.
const PROBLEMS_MAX_COUNT: usize = 100;

/// A valid configuration, with the source of every value.
#[derive(Clone, Debug)]
pub(crate) struct LoadedConfig {
    pub(crate) config: Config,
    /// The source of each key that is set. Keys without an entry have their default value.
    sources: BTreeMap<&'static str, Source>,
    /// What the service that this broker replaces asks of the cluster.
    pub(crate) declared: Declared,
    pub(crate) warnings: Vec<String>,
}

impl LoadedConfig {
    /// Whether any source sets the key, even to its default value.
    pub(crate) fn is_set(&self, key: &str) -> bool {
        !matches!(self.source(key), Source::Default)
    }

    /// The source of a key's value.
    fn source(&self, key: &str) -> Source {
        assert!(KEYS.iter().any(|known| known.name == key), "{key} is not a key");
        self.sources.get(key).cloned().unwrap_or(Source::Default)
    }
}

/// The problems of a configuration, each shown on a line.
#[derive(Debug, thiserror::Error)]
#[error("{}", .0.join("\n"))]
pub(crate) struct InvalidConfig(pub(crate) Vec<String>);

/// Loads the file, the environment and the flags, and checks the result.
pub(crate) fn load(
    file: Option<&Path>,
    environment: impl IntoIterator<Item = (OsString, OsString)>,
    flags: &[(&'static str, &'static str, Option<&str>)],
) -> Result<LoadedConfig, InvalidConfig> {
    let mut problems = Vec::new();
    let mut settings = file.map_or_else(Vec::new, |path| file::read(path, &mut problems));
    let mut warnings = Vec::new();
    let environment = Vec::from_iter(environment);
    settings.extend(environment::read(environment.iter().cloned(), &mut problems, &mut warnings));
    for &(flag, key, value) in flags {
        let raw = value.map(|value| RawValue::Untyped(value.to_owned()));
        settings.extend(raw.map(|raw| Setting { key: key.to_owned(), raw, source: Source::Flag(flag) }));
    }
    settings.sort_by_key(|setting| !matches!(setting.source, Source::ImageDefault(_)));
    let mut loaded = LoadedConfig {
        config: Config::default(),
        sources: BTreeMap::new(),
        declared: Declared::default(),
        warnings,
    };
    let mut of_image = loaded.config.clone();
    for setting in settings {
        let is_of_image = matches!(setting.source, Source::ImageDefault(_));
        if problems.len() >= PROBLEMS_MAX_COUNT {
            break;
        }
        if let Err(problem) = loaded.set(setting) {
            problems.push(problem);
        }
        if is_of_image {
            of_image.clone_from(&loaded.config);
        }
    }
    // A configured throttle may protect something that producers' latency does not show, such as a metered link.
    if loaded.is_set("peer.catch_up_bytes_per_second") && !loaded.is_set("peer.catch_up_adaptive") {
        loaded.config.peer.catch_up_adaptive = false;
    }
    if problems.is_empty() && loaded.config.broker.drop_in {
        loaded.drop_in(&environment, &mut problems);
    }
    if problems.is_empty() {
        loaded.check(&mut problems);
        loaded.check_needs(&mut problems);
        loaded.compare_with_image(&of_image, &mut problems);
    }
    if problems.is_empty() { Ok(loaded) } else { Err(InvalidConfig(problems)) }
}

impl LoadedConfig {
    fn set(&mut self, setting: Setting) -> Result<(), String> {
        let Setting { key: name, raw, source } = setting;
        let Some(key) = KEYS.iter().find(|key| key.name == name) else {
            if table::is_section(&name) {
                return Err(format!(
                    "{source}: \"{name}\" is a section; write [{name}] on a line of its own, and its keys below"
                ));
            }
            return Err(format!(
                "{source}: unknown key \"{}\"{}",
                shown(&name),
                did_you_mean(&suggest::keys(&name))
            ));
        };
        if !key.field.set(&mut self.config, &raw) {
            let expected = key.field.expects();
            let value = if SECRET_KEYS.contains(&key.name) {
                "not valid".to_owned()
            } else {
                shown(&raw.to_string())
            };
            return Err(format!("{source}: {name} is {value}; expected {expected}"));
        }
        self.sources.insert(key.name, source);
        Ok(())
    }
}

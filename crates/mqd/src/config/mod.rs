//! Loads the configuration. Each source overrides those before it: the defaults, an image's defaults
//! (`MQ_DEFAULT__SECTION__KEY`), one TOML file, `MQ__SECTION__KEY` in the environment, and flags.
//!
//! This is the only module that reads them. Whatever it returns has been checked; nothing is started here.

mod check;
pub(crate) mod environment;
mod file;
mod image;
mod key;
mod log_level;
mod print;
mod problem;
pub(crate) mod renamed;
mod suggest;
pub(crate) mod table;
mod warning;
mod web;

use key::RawValue;
pub(crate) use log_level::LogLevel;
pub(crate) use print::print;
pub(crate) use problem::{InvalidConfig, Problem};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;
use table::KEYS;
use warning::Warning;

/// After this many problems the rest of the settings is not checked: the file is probably no configuration.
const PROBLEMS_MAX_COUNT: usize = 100;

/// The whole configuration. [`table::KEYS`] documents each key.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Config {
    pub(crate) broker_id: u32,
    pub(crate) data_dir: PathBuf,
    pub(crate) rack: String,
    /// 0: one per processor, at most 4.
    pub(crate) shards: u32,
    pub(crate) stop_timeout: Duration,
    pub(crate) grpc_listen: SocketAddr,
    /// Empty: the address of `grpc_listen`.
    pub(crate) grpc_advertise: String,
    pub(crate) kafka: Kafka,
    pub(crate) amqp: Amqp,
    pub(crate) peer_listen: SocketAddr,
    /// Empty: the address of `peer_listen`.
    pub(crate) peer_advertise: String,
    pub(crate) seeds: Vec<String>,
    pub(crate) catch_up_bytes_per_second: u64,
    pub(crate) admin_listen: SocketAddr,
    pub(crate) http: Http,
    pub(crate) request_bytes_max: u64,
    pub(crate) response_bytes_max: u64,
    pub(crate) produce_timeout_max: Duration,
    pub(crate) produce_stream_window_bytes: u64,
    pub(crate) produce_inflight_bytes_max: u64,
    pub(crate) partition_inflight_bytes_max: u64,
    pub(crate) decompressed_bytes_max: u64,
    pub(crate) disk_reserve_bytes: u64,
    pub(crate) disk_ballast_bytes: u64,
    pub(crate) fetch_wait_max: Duration,
    pub(crate) responses_unread_max: Duration,
    pub(crate) request_partitions_max_count: u32,
    pub(crate) connection_streams_max_count: u32,
    pub(crate) connections_max_count: u32,
    pub(crate) calls_max_count: u32,
    pub(crate) handshake_timeout: Duration,
    pub(crate) windows_bytes_max: u64,
    pub(crate) followed_partitions_max_count: u32,
    pub(crate) responses_bytes_max: u64,
    pub(crate) topic_partitions_max_count: u32,
    pub(crate) cluster_partitions_max_count: u32,
    pub(crate) partitions_default_count: u32,
    pub(crate) replication_factor_default: u32,
    pub(crate) rebalance_on_join: bool,
    pub(crate) group_session_timeout: Duration,
    pub(crate) group_rebalance_timeout: Duration,
    pub(crate) transaction_timeout_max: Duration,
    /// 0: for ever.
    pub(crate) group_retention: Duration,
    pub(crate) group_members_max_count: u32,
    pub(crate) group_metrics_series_max_count: u32,
    pub(crate) retention_interval: Duration,
    pub(crate) trash_grace: Duration,
    pub(crate) clock_pause: Duration,
    pub(crate) segment_bytes: u64,
    pub(crate) cached_bytes: u64,
    pub(crate) preallocate_bytes: u64,
    pub(crate) syncfs: bool,
    pub(crate) compaction_key_map_bytes: u64,
    pub(crate) compaction_busy_percent: u32,
    pub(crate) scrub: Scrub,
    pub(crate) log_level: LogLevel,
    pub(crate) log_format: LogFormat,
    pub(crate) allow_insecure_listeners: bool,
    pub(crate) public_health_checks: bool,
    pub(crate) tls_allow_plaintext: bool,
    pub(crate) tls_dir: String,
    pub(crate) tls_peer_dir: String,
    pub(crate) tls_user_rules: String,
    pub(crate) oidc: Oidc,
    pub(crate) admin_password_file: String,
    pub(crate) audit_file: String,
}

/// The keys under `kafka`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Kafka {
    /// Empty: there is no Kafka port.
    pub(crate) listen: Vec<SocketAddr>,
    /// One for each listener. Empty: the addresses of `listen`.
    pub(crate) advertise: Vec<String>,
    pub(crate) auto_create_topics: bool,
}

/// The keys under `amqp`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Amqp {
    /// Empty: there is no AMQP port.
    pub(crate) listen: Vec<SocketAddr>,
    pub(crate) vhosts: Vec<String>,
}

/// The keys under `http`.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Http {
    pub(crate) allowed_origins: Vec<String>,
    pub(crate) hosts: Vec<String>,
}

/// The keys under `scrub`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Scrub {
    /// 0: never.
    pub(crate) bytes_per_second: u64,
    pub(crate) interval: Duration,
}

/// The keys under `oidc`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Oidc {
    pub(crate) issuer: String,
    pub(crate) audience: String,
    pub(crate) audience_claim: String,
    pub(crate) keys: String,
    pub(crate) ca_file: String,
    pub(crate) user_claim: String,
    pub(crate) user_prefix: String,
    pub(crate) roles_claim: String,
}

impl Default for Oidc {
    fn default() -> Oidc {
        Oidc {
            issuer: String::new(),
            audience: String::new(),
            audience_claim: "aud".to_owned(),
            keys: String::new(),
            ca_file: String::new(),
            user_claim: "sub".to_owned(),
            user_prefix: "oidc:".to_owned(),
            roles_claim: String::new(),
        }
    }
}

/// The format of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogFormat {
    /// Lines for people.
    Text,
    /// One JSON object per line.
    Json,
}

fn loopback(port: u16) -> SocketAddr {
    SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), port)
}

impl Default for Config {
    fn default() -> Config {
        Config {
            broker_id: 1,
            data_dir: PathBuf::from("./mq-data"),
            rack: String::new(),
            shards: 0,
            stop_timeout: Duration::from_secs(25),
            grpc_listen: loopback(9650),
            grpc_advertise: String::new(),
            kafka: Kafka { listen: Vec::new(), advertise: Vec::new(), auto_create_topics: true },
            amqp: Amqp { listen: Vec::new(), vhosts: vec!["/".to_owned()] },
            peer_listen: loopback(9651),
            peer_advertise: String::new(),
            seeds: Vec::new(),
            catch_up_bytes_per_second: 32 << 20,
            admin_listen: loopback(9652),
            http: Http::default(),
            request_bytes_max: 16 << 20,
            response_bytes_max: 3 << 20,
            produce_timeout_max: Duration::from_secs(30),
            produce_stream_window_bytes: 8 << 20,
            produce_inflight_bytes_max: 256 << 20,
            partition_inflight_bytes_max: 64 << 20,
            decompressed_bytes_max: 64 << 20,
            disk_reserve_bytes: 256 << 20,
            disk_ballast_bytes: 64 << 20,
            fetch_wait_max: Duration::from_secs(60),
            responses_unread_max: Duration::from_secs(30),
            request_partitions_max_count: 10_000,
            connection_streams_max_count: 256,
            connections_max_count: 1_000,
            calls_max_count: 4_096,
            handshake_timeout: Duration::from_secs(10),
            windows_bytes_max: 256 << 20,
            followed_partitions_max_count: 50_000,
            responses_bytes_max: 256 << 20,
            topic_partitions_max_count: 1_000,
            cluster_partitions_max_count: 10_000,
            partitions_default_count: 1,
            replication_factor_default: 3,
            rebalance_on_join: false,
            group_session_timeout: Duration::from_secs(10),
            group_rebalance_timeout: Duration::from_secs(60),
            transaction_timeout_max: Duration::from_secs(900),
            group_retention: Duration::ZERO,
            group_members_max_count: 5_000,
            group_metrics_series_max_count: 1_000,
            retention_interval: Duration::from_secs(30),
            trash_grace: Duration::from_secs(24 * 3600),
            clock_pause: Duration::from_secs(24 * 3600),
            segment_bytes: 1 << 30,
            cached_bytes: 64 << 20,
            preallocate_bytes: 16 << 20,
            syncfs: true,
            compaction_key_map_bytes: 48 << 20,
            compaction_busy_percent: 15,
            scrub: Scrub { bytes_per_second: 8 << 20, interval: Duration::from_secs(7 * 24 * 3600) },
            log_level: LogLevel::info(),
            log_format: LogFormat::Text,
            allow_insecure_listeners: false,
            public_health_checks: false,
            tls_allow_plaintext: false,
            tls_dir: String::new(),
            tls_peer_dir: String::new(),
            tls_user_rules: String::new(),
            oidc: Oidc::default(),
            admin_password_file: String::new(),
            audit_file: String::new(),
        }
    }
}

/// The source of a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// The key is not set.
    Default,
    /// The name of an environment variable that replaces a default, and that the file overrides.
    ImageDefault(String),
    /// A line of the configuration file, from 1.
    File { path: PathBuf, line: usize },
    /// The name of an environment variable.
    Environment(String),
    /// The name of a flag.
    Flag(&'static str),
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::Default => f.write_str("default"),
            Source::File { path, line } => write!(f, "{}:{line}", path.display()),
            Source::ImageDefault(name) | Source::Environment(name) => f.write_str(name),
            Source::Flag(name) => f.write_str(name),
        }
    }
}

/// A key with its value, as written in the file, the environment or a flag.
#[derive(Clone, Debug)]
struct Setting {
    /// The key's full name, such as `grpc.listen`. It may not exist.
    key: String,
    raw: RawValue,
    source: Source,
}

/// A valid configuration, with the source of every value.
#[derive(Clone, Debug)]
pub(crate) struct LoadedConfig {
    pub(crate) config: Config,
    /// The source of each key that is set. Keys without an entry have their default value.
    sources: BTreeMap<&'static str, Source>,
    pub(crate) warnings: Vec<Warning>,
}

impl LoadedConfig {
    /// The source of a key's value.
    fn source(&self, key: &str) -> Source {
        assert!(KEYS.iter().any(|known| known.name == key), "{key} is not a key");
        self.sources.get(key).cloned().unwrap_or(Source::Default)
    }
}

/// Loads the file, the environment and the flags, and checks the result.
///
/// # Errors
/// The configuration is invalid. The error lists all problems, not only the first.
pub(crate) fn load(
    file: Option<&Path>,
    environment: impl IntoIterator<Item = (OsString, OsString)>,
    flags: &[(&'static str, &'static str, Option<&str>)],
) -> Result<LoadedConfig, InvalidConfig> {
    let mut problems = Vec::new();
    let mut settings = file.map_or_else(Vec::new, |path| file::read(path, &mut problems));
    let mut warnings = Vec::new();
    settings.extend(environment::read(environment, &mut problems, &mut warnings));
    for &(flag, key, value) in flags {
        let raw = value.map(|value| RawValue::Untyped(value.to_owned()));
        settings.extend(raw.map(|raw| Setting { key: key.to_owned(), raw, source: Source::Flag(flag) }));
    }
    settings.sort_by_key(|setting| !matches!(setting.source, Source::ImageDefault(_)));
    renamed::check(&settings, &mut problems, &mut warnings);
    let mut loaded = LoadedConfig { config: Config::default(), sources: BTreeMap::new(), warnings };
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
    if problems.is_empty() {
        loaded.check(&mut problems);
        loaded.check_needs(&mut problems);
        loaded.compare_with_image(&of_image, &mut problems);
    }
    if problems.is_empty() { Ok(loaded) } else { Err(InvalidConfig(problems)) }
}

impl LoadedConfig {
    fn set(&mut self, setting: Setting) -> Result<(), Problem> {
        let Setting { key: name, raw, source } = setting;
        let renamed = renamed::find(&name);
        let present_name = renamed.map_or(name.as_str(), |renamed| renamed.new);
        let Some(key) = KEYS.iter().find(|key| key.name == present_name) else {
            if table::is_section(&name) {
                return Err(Problem::NotASection { at: source, section: name });
            }
            return Err(Problem::UnknownKey { near: suggest::keys(&name), key: name, at: source });
        };
        if !key.field.set(&mut self.config, &raw) {
            let written = renamed.map_or(key.name, |renamed| renamed.old);
            let expected = key.field.expects();
            return Err(Problem::BadValue { at: source, key: written, value: raw.to_string(), expected });
        }
        self.sources.insert(key.name, source);
        Ok(())
    }
}

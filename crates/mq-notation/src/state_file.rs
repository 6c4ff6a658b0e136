//! The syntax of a state file, which declares topic defaults, topics, queues, schedules, roles, users, ACLs and quotas in
//! TOML.
//!
//! A file only refers to passwords. The program that opens the file reads them, so a client cannot make a broker read its
//! own files or variables. The meaning of a file is in `mq-state-files`.

mod schedule;

use crate::units::config_value;
use mq_types::printable::printable_json;
pub use schedule::{Interval, Schedule};
use serde::Deserialize;
use serde::de::{self, Deserializer, MapAccess, Visitor};
use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
pub use toml::Spanned;

/// The largest state file. It has room for as many topics as a cluster can have.
const FILE_BYTES_MAX: u64 = 64 << 20;
/// More than this is not read of a password file.
const PASSWORD_FILE_BYTES_MAX: u64 = 8 << 10;

/// A parsed file.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct StateFile {
    /// The cluster's defaults for the configs of topics.
    pub topic_defaults: Option<Spanned<Configs>>,
    /// The tables `[[topics]]`.
    pub topics: Vec<Topic>,
    /// The tables `[[queues]]`.
    pub queues: Vec<Queue>,
    /// The tables `[[schedules]]`.
    pub schedules: Vec<Schedule>,
    /// The tables `[[roles]]`.
    pub roles: Vec<Role>,
    /// The tables `[[users]]`.
    pub users: Vec<User>,
    /// The tables `[[acls]]`.
    pub acls: Vec<Acl>,
    /// The quota of each user that has none of its own.
    pub default_quota: Option<Spanned<Quota>>,
    #[serde(skip)]
    line_ends: Vec<usize>,
}

/// A topic.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Topic {
    /// The topic's name.
    pub name: Spanned<String>,
    /// The number of partitions.
    pub partitions: Option<Spanned<u32>>,
    /// The number of replicas of each partition.
    pub replication_factor: Option<Spanned<u32>>,
    /// All configs that are set on the topic.
    pub configs: Option<Configs>,
}

/// A queue on a topic.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Queue {
    /// The topic's name.
    pub topic: Spanned<String>,
    /// The name of the queue's group.
    pub group: Spanned<String>,
    /// All configs that are set on the queue.
    pub configs: Option<Configs>,
}

/// A role that is not built in.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Role {
    /// The role's name.
    pub name: Spanned<String>,
}

/// A user.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct User {
    /// The user's name.
    pub name: Spanned<String>,
    /// The file with the password, relative to the state file.
    pub password_file: Option<Spanned<PathBuf>>,
    /// The environment variable with the password.
    pub password_env: Option<Spanned<String>>,
    /// All roles of the user.
    #[serde(default)]
    pub roles: Vec<Spanned<String>>,
    /// The user's own quota. An empty table means none.
    pub quota: Option<Spanned<Quota>>,
    /// Whether the name is only a principal of Kafka's ACLs and quotas, and not an account.
    #[serde(default)]
    pub kafka_principal: bool,
}

/// The ACLs of one principal for one resource.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Acl {
    /// A user's name, `role:NAME` or `*`.
    pub principal: Spanned<String>,
    /// The resource, such as `topic:orders.*`.
    pub resource: Spanned<String>,
    /// The operations that are allowed.
    #[serde(default)]
    pub allow: Vec<Spanned<String>>,
    /// The operations that are denied.
    #[serde(default)]
    pub deny: Vec<Spanned<String>>,
    /// The IP address or network of the clients; empty: all.
    #[serde(default)]
    pub host: String,
    /// Whether the ACLs have Kafka's semantics, like those created with Kafka's tools.
    #[serde(default)]
    pub kafka: bool,
}

/// Limits per second and broker. 0 means no limit.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Quota {
    /// The bytes of records that are produced.
    pub bytes_in: Option<Size>,
    /// The bytes of records that are consumed.
    pub bytes_out: Option<Size>,
    /// The requests.
    pub requests: Option<u64>,
    /// The new connections.
    pub connections: Option<u64>,
}

/// A number of bytes, written as a number or with a unit.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "toml::Value")]
pub struct Size(pub u64);

impl TryFrom<toml::Value> for Size {
    type Error = &'static str;

    fn try_from(value: toml::Value) -> Result<Size, &'static str> {
        let bytes = value.as_integer().or_else(|| crate::units::size_bytes(value.as_str()?));
        bytes
            .and_then(|bytes| bytes.try_into().ok())
            .map(Size)
            .ok_or("expected a size, such as 1048576 or \"10MiB\"")
    }
}

/// Configs with their values as brokers store them. A name with dots needs no quotes, although TOML reads it as tables.
#[derive(Debug, Default)]
pub struct Configs(pub Vec<(Spanned<String>, String)>);

/// A value in [`Configs`], or the rest of a name with dots.
enum ConfigNode {
    Value(String),
    Table(Vec<(Spanned<String>, String)>),
}

struct ConfigVisitor;

impl<'de> Visitor<'de> for ConfigVisitor {
    type Value = ConfigNode;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string, a number or a boolean")
    }

    fn visit_str<E>(self, value: &str) -> Result<ConfigNode, E> {
        Ok(ConfigNode::Value(value.to_owned()))
    }

    fn visit_i64<E>(self, value: i64) -> Result<ConfigNode, E> {
        Ok(ConfigNode::Value(value.to_string()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<ConfigNode, E> {
        Ok(ConfigNode::Value(value.to_string()))
    }

    fn visit_bool<E>(self, value: bool) -> Result<ConfigNode, E> {
        Ok(ConfigNode::Value(value.to_string()))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<ConfigNode, A::Error> {
        let mut entries = Vec::new();
        while let Some((name, node)) = map.next_entry::<Spanned<String>, ConfigNode>()? {
            match node {
                ConfigNode::Value(value) => entries.push((name, value)),
                ConfigNode::Table(inner) => entries.extend(inner.into_iter().map(|(rest, value)| {
                    (Spanned::new(rest.span(), format!("{}.{}", name.get_ref(), rest.get_ref())), value)
                })),
            }
        }
        Ok(ConfigNode::Table(entries))
    }
}

impl<'de> Deserialize<'de> for ConfigNode {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<ConfigNode, D::Error> {
        deserializer.deserialize_any(ConfigVisitor)
    }
}

impl<'de> Deserialize<'de> for Configs {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Configs, D::Error> {
        let ConfigNode::Table(mut entries) = ConfigNode::deserialize(deserializer)? else {
            return Err(de::Error::custom("expected a table, such as { retention.ms = \"7d\" }"));
        };
        entries.iter_mut().for_each(|(name, value)| *value = config_value(name.get_ref(), value));
        Ok(Configs(entries))
    }
}

impl StateFile {
    /// Parses a file in UTF-8 or UTF-16.
    ///
    /// # Errors
    /// The first mistake, with its line.
    pub fn parse(bytes: &[u8]) -> Result<StateFile, String> {
        let text = mq_types::text::decode(bytes).map_err(|error| format!("the file: {error}"))?;
        if is_json(&text) {
            return Err("line 1: expected TOML; import RabbitMQ definitions with `mqctl definitions import`"
                .to_owned());
        }
        let line_ends = Vec::from_iter(text.match_indices('\n').map(|(at, _)| at));
        match toml::from_str(&text) {
            Ok(file) => Ok(StateFile { line_ends, ..file }),
            // The library's own text would quote the line, which may have a password by mistake.
            Err(error) => {
                let line = line_at(&line_ends, error.span().unwrap_or_default().start);
                Err(format!("line {line}: {}", error.message()))
            }
        }
    }

    /// The line of a value, from 1.
    pub fn line_of<T>(&self, value: &Spanned<T>) -> usize {
        line_at(&self.line_ends, value.span().start)
    }

    /// Reads the passwords that the file refers to, by user. `path` is that of the state file.
    ///
    /// # Errors
    /// Each password that cannot be read, with its line.
    pub fn read_passwords(&self, path: &Path) -> Result<BTreeMap<String, String>, Vec<String>> {
        let (mut passwords, mut problems) = (BTreeMap::new(), Vec::new());
        for User { name, password_file, password_env, .. } in &self.users {
            let (line, password) = match (password_file, password_env) {
                (None, None) => continue,
                (Some(_), Some(variable)) => (
                    self.line_of(variable),
                    Err("password_file is given too; give one of the two".to_owned()),
                ),
                (Some(file), None) => {
                    (self.line_of(file), read_line(&path.parent().unwrap_or(path).join(file.get_ref())))
                }
                (None, Some(variable)) => {
                    let unset =
                        |_| "the variable in password_env is not set, or is not UTF-8 text".to_owned();
                    (self.line_of(variable), std::env::var(variable.get_ref()).map_err(unset))
                }
            };
            match password {
                Ok(password) => _ = passwords.insert(name.get_ref().clone(), password),
                Err(problem) => problems.push(format!("line {line}, users {:?}: {problem}", name.get_ref())),
            }
        }
        if problems.is_empty() { Ok(passwords) } else { Err(problems) }
    }
}

/// Reads a whole state file.
///
/// # Errors
/// The source fails, or is longer than a state file may be.
pub fn read(source: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    source.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("it has more than {} MiB", FILE_BYTES_MAX >> 20)));
    }
    Ok(bytes)
}

/// Whether a text is a JSON object. No TOML file begins with a brace.
pub fn is_json(text: &str) -> bool {
    text.trim_start().starts_with('{')
}

/// A text as a TOML string.
pub fn quoted(text: &str) -> String {
    // JSON's escapes are valid in TOML, and keep the string on one line. JSON allows further unprintable characters,
    // but TOML forbids a literal DEL, and the others could command the terminal that shows an export.
    printable_json(&serde_json::Value::from(text).to_string()).into_owned()
}

fn line_at(line_ends: &[usize], offset: usize) -> usize {
    1 + line_ends.partition_point(|end| *end < offset)
}

fn read_line(path: &Path) -> Result<String, String> {
    let read = || {
        let mut bytes = Vec::new();
        std::fs::File::open(path)?.take(PASSWORD_FILE_BYTES_MAX).read_to_end(&mut bytes)?;
        Ok::<_, std::io::Error>(mq_types::text::decode_line(&bytes)?)
    };
    read().map_err(|error| format!("could not read {}: {error}", path.display()))
}

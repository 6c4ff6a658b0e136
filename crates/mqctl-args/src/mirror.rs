//! The arguments of `mqctl mirror`.

use std::{num::NonZeroU64, path::PathBuf, str::FromStr};

use bytesize::ByteSize;
use clap::{Args, ValueEnum, ValueHint};

use crate::endpoint::endpoint;
use crate::output::OutputArgs;

/// `mirror`.
#[derive(Debug, Args)]
pub struct Mirror {
    /// The Kafka cluster, as kafka://HOST:PORT,HOST:PORT
    #[arg(long, value_name = "URL")]
    pub from: Bootstrap,
    /// Connect to Kafka with TLS, and trust the system's certificate authorities
    #[arg(long)]
    pub from_tls: bool,
    /// Connect to Kafka with TLS, and trust this certificate authority
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub from_ca: Option<PathBuf>,
    /// Authenticate to Kafka with the client certificate in this directory: tls.crt and tls.key, and ca.crt unless
    /// --from-ca or --from-tls is given
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    pub from_cert_dir: Option<PathBuf>,
    /// Authenticate to Kafka as this user; the password comes from --from-password-file, MQ_FROM_PASSWORD or a prompt
    #[arg(long, value_name = "NAME")]
    pub from_user: Option<String>,
    /// The file with the password of --from-user
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub from_password_file: Option<PathBuf>,
    /// The SASL mechanism of --from-user [default: scram-sha-512]
    #[arg(long, value_name = "NAME", ignore_case = true)]
    pub from_mechanism: Option<Mechanism>,
    /// Authenticate to Kafka with the token in this file (OAUTHBEARER), which is reread for each connection [default:
    /// the token in MQ_FROM_TOKEN]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    #[arg(conflicts_with_all = ["from_user", "from_password_file", "from_mechanism"])]
    pub from_token_file: Option<PathBuf>,
    /// Send this SASL extension with the token, such as logicalCluster=ID or identityPoolId=ID for Confluent Cloud; may be
    /// repeated
    #[arg(long, value_name = "KEY=VALUE", conflicts_with = "from_user")]
    pub from_token_extension: Vec<TokenExtension>,
    /// Fetch at most this many bytes per second from all of Kafka's brokers together, e.g. 10MiB [default: no limit]
    #[arg(long = "rate-limit", value_name = "SIZE", value_parser = bytes_per_second)]
    pub bytes_per_second_max: Option<NonZeroU64>,
    /// Topics to copy [default: all but Kafka's internal ones]
    #[arg(value_name = "TOPIC")]
    pub topics: Vec<String>,
    /// Keep copying until Ctrl-C, instead of stopping at the current end
    #[arg(long, conflicts_with = "dry_run")]
    pub follow: bool,
    /// Continue if Kafka has deleted records, or may have compacted away tombstones, before they were copied
    #[arg(long)]
    pub skip_deleted: bool,
    /// Do not exit with 1 although mq lacks this; separate several with commas
    #[arg(long, value_name = "WHAT", value_delimiter = ',', conflicts_with = "rollback")]
    pub without: Vec<Omission>,
    /// Copy later changes of all topic configs, and not only of retention, unless mq could then delete or reject more records; exit with 1 if
    /// configs still differ
    #[arg(long, conflicts_with = "rollback")]
    pub configs: bool,
    /// Also copy all of Kafka's ACLs, after the records; with --follow or --verify, only compare them; requires an
    /// administrator in mq
    #[arg(long, conflicts_with = "rollback")]
    pub acls: bool,
    /// Only show what would be created and copied
    #[arg(long)]
    pub dry_run: bool,
    /// Copy nothing, and compare the records on both sides by offset and content
    #[arg(long, conflicts_with_all = ["follow", "skip_deleted", "dry_run"])]
    pub verify: bool,
    /// Copy nothing, and write a MirrorMaker 2 configuration to this directory, which copies back to Kafka the records
    /// that were produced to mq after the last run
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath, requires = "rollback_from")]
    #[arg(conflicts_with_all = ["follow", "skip_deleted", "dry_run", "verify"])]
    pub rollback: Option<PathBuf>,
    /// The Kafka listeners of mq that MirrorMaker 2 connects to, as kafka://HOST:PORT,HOST:PORT
    #[arg(long, value_name = "URL", requires = "rollback")]
    pub rollback_from: Option<Bootstrap>,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// Settings or state that a mirror may be unable to copy, at the risk of records that are deleted or skipped in mq.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Omission {
    /// Kafka's retention, where it is longer than mq's or cannot be read; the mirror then does not raise mq's
    Retention,
    /// The records that share groups have not settled
    ShareGroups,
    /// The offsets of groups that Kafka lists, but denies to this login
    DeniedGroups,
    /// The metadata of committed offsets
    CommitMetadata,
    /// The offsets that the records have in Kafka
    OriginalOffsets,
}

fn bytes_per_second(text: &str) -> Result<NonZeroU64, &'static str> {
    let size = text.parse::<ByteSize>().ok().and_then(|size| NonZeroU64::new(size.0));
    size.ok_or("write a size above 0, such as 10MiB")
}

/// A SASL extension that accompanies an OAUTHBEARER token.
#[derive(Clone, Debug)]
pub struct TokenExtension {
    /// Only letters.
    pub key: String,
    /// Only printable ASCII characters, so it cannot contain the separator of the SASL message.
    pub value: String,
}

impl FromStr for TokenExtension {
    type Err = &'static str;

    /// Kafka answers an extension that violates RFC 7628 with a generic error, so the syntax is checked here.
    fn from_str(text: &str) -> Result<TokenExtension, Self::Err> {
        let (key, value) =
            text.split_once('=').ok_or("write KEY=VALUE, and repeat the option for each extension")?;
        if key.is_empty() || !key.bytes().all(|byte| byte.is_ascii_alphabetic()) {
            return Err("a key consists only of letters, as in identityPoolId");
        }
        if key == "auth" {
            return Err("the key auth is reserved for the token; see --from-token-file");
        }
        if value.is_empty() || !value.bytes().all(|byte| byte.is_ascii_graphic() || byte == b' ') {
            return Err("a value consists of one or more printable ASCII characters");
        }
        Ok(TokenExtension { key: key.to_owned(), value: value.to_owned() })
    }
}

/// The addresses at which a cluster is first asked for its brokers: `kafka://HOST:PORT,HOST:PORT`.
#[derive(Clone, Debug)]
pub struct Bootstrap(Vec<String>);

impl Bootstrap {
    /// Each as `host:port`.
    pub fn addresses(&self) -> &[String] {
        &self.0
    }
}

impl FromStr for Bootstrap {
    type Err = String;

    fn from_str(text: &str) -> Result<Bootstrap, String> {
        let is_address = |address: &str| endpoint(address).is_ok_and(|parsed| parsed == address);
        let list = text.strip_prefix("kafka://").filter(|list| list.split(',').all(is_address));
        let list = list.ok_or("write kafka://HOST:PORT[,HOST:PORT]; for TLS, add --from-tls or --from-ca")?;
        Ok(Bootstrap(list.split(',').map(str::to_owned).collect()))
    }
}

/// How a password is shown to Kafka.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Mechanism {
    /// SCRAM with SHA-512
    #[default]
    #[value(name = "scram-sha-512")]
    ScramSha512,
    /// SCRAM with SHA-256
    #[value(name = "scram-sha-256")]
    ScramSha256,
    /// A plaintext password, protected only by TLS
    Plain,
}

//! The arguments of `mqctl mirror`.

use std::path::PathBuf;

use std::str::FromStr;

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
    /// Topics to copy [default: all but Kafka's internal ones]
    #[arg(value_name = "TOPIC")]
    pub topics: Vec<String>,
    /// Keep copying until Ctrl-C, instead of stopping at the current end
    #[arg(long, conflicts_with = "dry_run")]
    pub follow: bool,
    /// Continue if Kafka has deleted records, or may have compacted away tombstones, before they were copied
    #[arg(long)]
    pub skip_deleted: bool,
    /// Also copy all of Kafka's ACLs, after the records; requires an administrator in mq
    #[arg(long, conflicts_with_all = ["follow", "verify", "rollback"])]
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

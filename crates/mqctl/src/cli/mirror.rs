//! The arguments of `mqctl mirror`.

use clap::Args;

use super::OutputArgs;
use crate::kafka::Bootstrap;

/// `mirror`.
#[derive(Debug, Args)]
pub struct Mirror {
    /// The Kafka cluster, as kafka://HOST:PORT,HOST:PORT: listeners without TLS and SASL
    #[arg(long, value_name = "URL")]
    pub from: Bootstrap,
    /// Topics to copy [default: all but Kafka's internal ones]
    #[arg(value_name = "TOPIC")]
    pub topics: Vec<String>,
    /// Keep copying until ctrl-C, instead of stopping at the present end
    #[arg(long, conflicts_with = "dry_run")]
    pub follow: bool,
    /// Go on if Kafka has deleted records before they were copied
    #[arg(long)]
    pub skip_deleted: bool,
    /// Only show what would be created and copied
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub output: OutputArgs,
}

//! The command line. Doc comments are the help texts. The values of flags are parsed in `config`.

use clap::{Args, Parser, Subcommand};
use mq_types::Levels;
use std::path::PathBuf;
use std::sync::LazyLock;

/// The version, and the newest level that it supports.
static VERSION: LazyLock<String> =
    LazyLock::new(|| format!("{} (level {})", env!("CARGO_PKG_VERSION"), Levels::SUPPORTED.newest));

const EXAMPLES: &str = "\
Examples:
  mqd demo                        see it work: produce, read back, compare
  mqd --data-dir ./mq-data        serve one broker, gRPC on 127.0.0.1:9650
  mqd --print-config > mqd.toml   every key, documented; then mqd --config mqd.toml

Every key can also be set in the environment: grpc.listen is MQ__GRPC__LISTEN, and so on.
SIGTERM or Ctrl-C shuts mqd down gracefully; a second signal terminates it immediately.
With MQ_EXIT_WITH_STDIN=1, mqd also shuts down when its standard input ends.";

/// The most brokers of a demo. They share one process, and its limit on open files.
const DEMO_BROKERS_MAX: i64 = 7;

const DEMO_EXAMPLES: &str = "\
Examples:
  mqd demo                     the lines of mq's README
  mqd demo /etc/services       the lines of this file
  mqd demo --brokers 3         leader failover without data loss
  mqd demo | cat               without colours, as with NO_COLOR=1";

const RECOVER_EXAMPLES: &str = "\
A last resort: acknowledged records may be lost. If the other brokers can come back with their data, wait for them.
Stop all brokers first: recovery is refused while any of them still responds with its data.
This command also restores a cluster from copies of its data directories, even if taken at different times.
Each copy then counts as a survivor, and lacks everything written after it was taken.

Examples:
  mqd recover --data-dir mq-data --dry-run      single survivor: show what would be lost
  mqd recover --data-dir mq-data                single survivor: show the loss, confirm and recover
  mqd recover --data-dir mq-data --describe b1  several survivors: first run this on each,
  mqd recover --data-dir mq-data b1 b2          then this on each, with the descriptions of all";

const GENERATE_EXAMPLES: &str = "\
Examples:
  mqd generate completion bash > /etc/bash_completion.d/mqd
  mqd generate man ~/.local/share/man/man1";

/// mq: a durable, replicated log with a gRPC API. Without a command, mqd serves one broker.
#[derive(Debug, Parser)]
#[command(name = "mqd", version = VERSION.as_str(), after_help = EXAMPLES, args_conflicts_with_subcommands = true)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Option<Command>,
    #[command(flatten)]
    pub(crate) serve: Serve,
}

/// Commands other than serving.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Runs a broker in a temporary directory, produces the lines of a file, reads them back and compares them.
    #[command(after_help = DEMO_EXAMPLES)]
    Demo(Demo),
    /// Forms a new cluster from the surviving brokers after a majority is permanently lost.
    #[command(after_help = RECOVER_EXAMPLES)]
    Recover(Recover),
    /// Writes a completion script for a shell, or man pages.
    #[command(subcommand, after_help = GENERATE_EXAMPLES)]
    Generate(Generate),
}

/// Files for other tools.
#[derive(Debug, Subcommand)]
pub(crate) enum Generate {
    /// Prints a completion script for a shell.
    Completion {
        /// The shell
        shell: clap_complete::Shell,
    },
    /// Writes a man page for each command.
    Man {
        /// The directory for the pages
        dir: PathBuf,
    },
}

/// The flags for serving.
#[derive(Debug, Args)]
pub(crate) struct Serve {
    /// The configuration file (TOML).
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// The data directory [default: ./mq-data].
    #[arg(long, value_name = "DIR")]
    data_dir: Option<String>,
    /// The address of the gRPC API [default: 127.0.0.1:9650].
    #[arg(long, value_name = "ADDR")]
    grpc_listen: Option<String>,
    /// The listen addresses for Kafka clients, usually 127.0.0.1:9092 [default: none].
    #[arg(long, value_name = "ADDR,…")]
    kafka_listen: Option<String>,
    /// The listen addresses for RabbitMQ clients, usually 127.0.0.1:5672 [default: none].
    #[arg(long, value_name = "ADDR,…")]
    amqp_listen: Option<String>,
    /// The listen addresses for RocketMQ 5 clients, usually 127.0.0.1:8081 [default: none].
    #[arg(long, value_name = "ADDR,…")]
    rocketmq_listen: Option<String>,
    /// The listen addresses for classic RocketMQ clients, usually 127.0.0.1:9876 [default: none].
    #[arg(long, value_name = "ADDR,…")]
    rocketmq_remoting_listen: Option<String>,
    /// The listen addresses for ZeroMQ sockets with their topics, such as 127.0.0.1:5557=jobs [default: none].
    #[arg(long, value_name = "ADDR=TOPIC,…")]
    zeromq_listen: Option<String>,
    /// The listen address for inter-broker traffic [default: 127.0.0.1:9651].
    #[arg(long, value_name = "ADDR")]
    peer_listen: Option<String>,
    /// The address advertised to clients [default: the address of --grpc-listen].
    #[arg(long, value_name = "HOST:PORT")]
    grpc_advertise: Option<String>,
    /// The advertised address of each Kafka listener [default: the addresses of --kafka-listen].
    #[arg(long, value_name = "HOST:PORT,…")]
    kafka_advertise: Option<String>,
    /// The addresses advertised to classic RocketMQ clients [default: those of --rocketmq-remoting-listen].
    #[arg(long, value_name = "HOST:PORT,…")]
    rocketmq_remoting_advertise: Option<String>,
    /// The address advertised to other brokers [default: the address of --peer-listen].
    #[arg(long, value_name = "HOST:PORT")]
    peer_advertise: Option<String>,
    /// The peer addresses of the seed brokers; the same on all brokers [default: none, a single broker].
    #[arg(long, value_name = "HOST:PORT,…")]
    seeds: Option<String>,
    /// The address of /metrics, /livez, /readyz, /primary and /log-level [default: 127.0.0.1:9652].
    #[arg(long, value_name = "ADDR")]
    admin_listen: Option<String>,
    /// The broker's ID in its cluster, 1 or more [default: 1].
    #[arg(long, value_name = "N")]
    broker_id: Option<String>,
    /// The directory with this broker's certificates, from mqctl generate certs [default: none, no TLS].
    #[arg(long, value_name = "DIR")]
    tls_dir: Option<String>,
    /// The object store for backups and tiered storage: a directory, or s3://BUCKET/PREFIX [default: DATA_DIR/archive
    /// for a single broker].
    #[arg(long, value_name = "URL")]
    store: Option<String>,
    /// Checks the configuration and exits: with 0 if it is valid, with 1 if not.
    #[arg(long, conflicts_with = "print_config")]
    pub(crate) check_config: bool,
    /// Prints the effective configuration with the source of every value, and exits.
    #[arg(long)]
    pub(crate) print_config: bool,
}

impl Serve {
    /// Flags that set a configuration key: the flag, the key, and the value if given.
    pub(crate) fn settings(&self) -> [(&'static str, &'static str, Option<&str>); 17] {
        [
            ("--data-dir", "broker.data_dir", self.data_dir.as_deref()),
            ("--grpc-listen", "grpc.listen", self.grpc_listen.as_deref()),
            ("--kafka-listen", "kafka.listen", self.kafka_listen.as_deref()),
            ("--amqp-listen", "amqp.listen", self.amqp_listen.as_deref()),
            ("--rocketmq-listen", "rocketmq.listen", self.rocketmq_listen.as_deref()),
            (
                "--rocketmq-remoting-listen",
                "rocketmq_remoting.listen",
                self.rocketmq_remoting_listen.as_deref(),
            ),
            (
                "--rocketmq-remoting-advertise",
                "rocketmq_remoting.advertise",
                self.rocketmq_remoting_advertise.as_deref(),
            ),
            ("--zeromq-listen", "zeromq.listen", self.zeromq_listen.as_deref()),
            ("--kafka-advertise", "kafka.advertise", self.kafka_advertise.as_deref()),
            ("--peer-listen", "peer.listen", self.peer_listen.as_deref()),
            ("--grpc-advertise", "grpc.advertise", self.grpc_advertise.as_deref()),
            ("--peer-advertise", "peer.advertise", self.peer_advertise.as_deref()),
            ("--seeds", "peer.seeds", self.seeds.as_deref()),
            ("--admin-listen", "admin.listen", self.admin_listen.as_deref()),
            ("--broker-id", "broker.id", self.broker_id.as_deref()),
            ("--store", "store.url", self.store.as_deref()),
            ("--tls-dir", "tls.dir", self.tls_dir.as_deref()),
        ]
    }
}

/// The arguments of `mqd demo`.
#[derive(Debug, Args)]
pub(crate) struct Demo {
    /// Number of brokers, at most 7. With three or more, a leader is killed midway, except with --serve.
    #[arg(long, value_name = "N", default_value = "1", default_value_if("serve", "true", "3"))]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=DEMO_BROKERS_MAX))]
    pub(crate) brokers: u32,
    /// Runs three brokers with sample shop traffic until Ctrl-C, for exploring the web console.
    #[arg(long, conflicts_with = "file")]
    pub(crate) serve: bool,
    /// The port of the console, on 127.0.0.1; 0: a free one [default: 9650 if that is free].
    #[arg(long, requires = "serve")]
    pub(crate) port: Option<u16>,
    /// The file to produce, one record per line [default: mq's README].
    pub(crate) file: Option<PathBuf>,
}

/// The arguments of `mqd recover`.
#[derive(Debug, Args)]
pub(crate) struct Recover {
    /// The data directory of a surviving broker.
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: PathBuf,
    /// Only writes a description of this broker, for the other survivors.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["descriptions", "dry_run", "yes", "copy"])]
    pub(crate) describe: Option<PathBuf>,
    /// The descriptions of all survivors, this one included [default: this broker is the only survivor].
    pub(crate) descriptions: Vec<PathBuf>,
    /// This broker's peer certificates (tls.peer_dir, or tls.dir), for contacting brokers that use TLS.
    #[arg(long, value_name = "DIR")]
    pub(crate) tls_dir: Option<PathBuf>,
    /// Treats the directory as a copy from a cluster that keeps running: never contacts or stops a broker.
    #[arg(long)]
    pub(crate) copy: bool,
    /// Only shows what would be lost.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Does not ask for confirmation.
    #[arg(long)]
    pub(crate) yes: bool,
}

//! The keys under `[broker]`: who this broker is, and where its data is.

use crate::config::declare::{seconds, section};

section! {
    [broker]
    /// The broker's ID in its cluster. A data directory is bound to the ID that first used it.
    id: Number(1..=i32::MAX as u32) = 1;
    /// The directory for all persistent data. A relative path is resolved against the directory in which mqd
    /// was started. Only one mqd process can use it at a time.
    data_dir: Path = "./mq-data".into();
    /// The failure domain of this broker, such as a rack or a zone. Empty: unknown.
    rack: Text = String::new();
    /// The number of shards among which the partitions are divided. Each has one thread, which also writes to
    /// disk. 0: one per processor, at most 4.
    shards: Number(0..=64) = 0;
    /// The time limit for a graceful shutdown, which completes in-flight requests and then closes the logs.
    stop_timeout: Duration(seconds(1)..=seconds(600)) = seconds(25);
    /// Whether the broker replaces a Kafka or RabbitMQ container: it serves their usual ports, and honours
    /// their environment variables and mounted files, or refuses to start. The image sets this.
    drop_in: Bool = false;
    /// The directory below which broker.drop_in looks for files such as /etc/rabbitmq/rabbitmq.conf. Change it
    /// outside a container, where those paths may belong to an installed server.
    drop_in_root: Path = "/".into();
}

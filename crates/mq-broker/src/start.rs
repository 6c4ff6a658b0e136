//! Starts a broker: its node, and then the tasks that run on top of it.

use crate::broker::{Broker, Parts, Settings};
use crate::clients::open_connections::OpenConnections;
use crate::clients::rehashes::store_rehashed_passwords;
use crate::coordination::coordinators::Coordinators;
use crate::coordination::group_positions::answer_cleanups;
use crate::coordination::producer_ids::ProducerIds;
use crate::coordination::transactions::Transactions;
use crate::diagnosis::survey::Surveyor;
use crate::figures::history::History;
use crate::figures::metrics::{BrokerMetrics, Measured};
use crate::health_watch::watch_health;
use crate::queueing::{Maintenance, Queues};
use crate::schedules::fire_schedules;
use crate::session::BrokerSession;
use crate::shutdown::EndOnDrop;
use futures::future::BoxFuture;
use mq_node::health::StartProgress;
use mq_node::routing::Images;
use mq_node::{Options, StartError, Starting, Views};
use prometheus_client::collector::Collector;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;

impl Broker {
    /// Starts a broker without a peer port, which no other broker can reach. See [`Broker::start_listening`].
    ///
    /// # Errors
    /// The broker does not run. The message says what to do.
    pub async fn start(options: Options) -> Result<Broker, StartError> {
        start_boxed(options, None, StartProgress::default()).await
    }

    /// Locks the data directory, recovers its logs, starts, and waits until the partitions have leaders. A broker with a
    /// new directory first founds or joins a cluster. Waits as long as it takes for the other brokers that are needed.
    /// Must be called on a tokio runtime with several threads, which also runs the broker's background tasks.
    ///
    /// # Errors
    /// The broker does not run. The message says what to do.
    pub async fn start_listening(options: Options, peer_port: TcpListener) -> Result<Broker, StartError> {
        Broker::start_reporting(options, peer_port, StartProgress::default()).await
    }

    /// The same as [`Broker::start_listening`], while `progress` shows what the start waits for.
    pub fn start_reporting(
        options: Options,
        peer_port: TcpListener,
        progress: StartProgress,
    ) -> BoxFuture<'static, Result<Broker, StartError>> {
        start_boxed(options, Some(peer_port), progress)
    }
}

/// An `async fn` is compiled in each crate that awaits it, together with the tasks that it spawns. A boxed future is
/// compiled here, once, and with this crate's optimisation.
fn start_boxed(
    options: Options,
    peer_port: Option<TcpListener>,
    progress: StartProgress,
) -> BoxFuture<'static, Result<Broker, StartError>> {
    Box::pin(start(options, peer_port, progress))
}

async fn start(
    options: Options,
    peer_port: Option<TcpListener>,
    progress: StartProgress,
) -> Result<Broker, StartError> {
    let measured = Measured::default();
    let open_connections = OpenConnections::default();
    let collectors = |views: &Arc<Views>, images: &Arc<Images>| -> Vec<Box<dyn Collector>> {
        vec![Box::new(BrokerMetrics {
            views: Arc::clone(views),
            images: Arc::clone(images),
            measured: measured.clone(),
            connections: open_connections.clone(),
            version: options.version.clone(),
            partitions_max: options.limits.metrics_partitions_max,
            queues_max: options.limits.metrics_queues_max,
        })]
    };
    let starting = Starting::open(&options, peer_port, &progress, &collectors).await?;
    let node = || Arc::clone(&starting.node);
    let coordinators = Arc::new(Coordinators::new(node()));
    let producer_ids = Arc::new(ProducerIds::new(node()));
    let parts = Arc::new(Parts {
        node: node(),
        transactions: Arc::new(Transactions {
            node: node(),
            coordinators: Arc::clone(&coordinators),
            guessed_aborts: Default::default(),
        }),
        drained: Default::default(),
        shared_calls: mq_node::lanes::Lanes::new(crate::keyed::lanes::SharedCalls),
        dispatchers: Arc::default(),
        queues: Arc::new(Queues::new(
            node(),
            Arc::clone(&coordinators),
            Arc::clone(&producer_ids),
            options.controller.partitions_per_cluster_max,
        )),
        coordinators,
        producer_ids,
        surveyor: Arc::new(Surveyor::new(node())),
        history: Arc::new(History::open(node(), measured.clone(), &options.data_dir)),
        measured,
        settings: settings(&options),
        kafka_endpoints: options.kafka_endpoints.clone(),
        remoting_endpoints: options.remoting_endpoints.clone(),
        connections: Default::default(),
        slow_clients: Arc::default(),
        open_connections,
        watched_limits: Default::default(),
        refused_clients: Default::default(),
        resume_points: Default::default(),
        schedule_refusals: Arc::default(),
        startup_finding: Default::default(),
        recent_cuts: crate::diagnosis::recent_cuts::RecentCuts::new(&starting.node.images.current()),
    });
    start_tasks(&options, &parts);
    let broker = Broker { end: Arc::new(EndOnDrop(node())), parts };
    tokio::select! {
        waited = starting.join(&options, Arc::<Parts>::downgrade(&broker.parts)) => waited?,
        why = broker.expelled() => return Err(StartError::Refused(why)),
    }
    starting.finish(&options).await;

    // A health check needs the metadata, which the broker has only now.
    let session = BrokerSession::of_task(Arc::clone(&broker.parts), "metrics");
    let watching = watch_health(session, Duration::from_millis(options.group_metrics_interval_ms));
    tokio::spawn(broker.parts.node.stopping.clone().run_until_cancelled_owned(watching));
    Ok(broker)
}

fn settings(options: &Options) -> Settings {
    Settings {
        topic_defaults: mq_model::config::BrokerDefaults {
            segment_bytes: options.segment_size_bytes_max,
            key_window_ms: options.groups.key_window_ms,
        },
        retention_interval_ms: options.retention_interval_ms,
        controller: options.controller,
        groups: options.groups,
    }
}

fn start_tasks(options: &Options, parts: &Parts) {
    let interval = Duration::from_millis(options.group_metrics_interval_ms);
    let measuring = parts.measured.groups.clone().measure(Arc::clone(&parts.surveyor), interval);
    let (stopping, transactions) = (|| parts.node.stopping.clone(), || Arc::clone(&parts.transactions));
    let closing = parts.open_connections.clone().close_at_withdrawal(parts.node.watch_condition());
    tokio::spawn(stopping().run_until_cancelled_owned(closing));
    tokio::spawn(stopping().run_until_cancelled_owned(measuring));
    tokio::spawn(stopping().run_until_cancelled_owned(store_rehashed_passwords(Arc::clone(&parts.node))));
    tokio::spawn(stopping().run_until_cancelled_owned(Arc::clone(&parts.history).run()));
    tokio::spawn(stopping().run_until_cancelled_owned(transactions().end_overdue_transactions()));
    tokio::spawn(stopping().run_until_cancelled_owned(transactions().end_orphans()));
    let cleaning = answer_cleanups(Arc::clone(&parts.node), Arc::clone(&parts.coordinators));
    tokio::spawn(stopping().run_until_cancelled_owned(cleaning));
    tokio::spawn(stopping().run_until_cancelled_owned(Maintenance::run(Arc::clone(&parts.queues))));
    let firing = fire_schedules(Arc::clone(&parts.node), Arc::clone(&parts.schedule_refusals));
    tokio::spawn(stopping().run_until_cancelled_owned(firing));
}

//! The ports, and a connection from its greeting to its end.

use crate::handshake::{Kind, greet};
use crate::socket::{End, refused, split};
use crate::{sender, subscriber, worker};
use futures::future::BoxFuture;
use mq_broker::access::{Operation, ResourceType};
use mq_port::{CallBudget, Connection, FollowedPartitions, FrontEnd, Login, Pool, Ports, StateBudget};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// The front end for ZeroMQ's sockets.
#[derive(Debug)]
pub struct ZeroMq {
    /// The topic of each listener. These sockets say nothing by which one could be chosen.
    pub topics: Vec<String>,
}

impl FrontEnd for ZeroMq {
    fn serve(self: Box<Self>, ports: Ports) -> BoxFuture<'static, ()> {
        let (pool, stopping) = (Arc::clone(&ports.pool), ports.stopping.clone());
        let prefixes = StateBudget::new(pool.broker.memory(), subscriber::PREFIX_LIMITS);
        Box::pin(ports.serve_tcp("zeromq", move |listener, slot, socket| {
            let prefixes = prefixes.clone();
            let (pool, stopping, topic) =
                (Arc::clone(&pool), stopping.clone(), self.topics[listener].clone());
            async move {
                let slot = slot;
                let Err(end) = run((&pool, &prefixes), &slot.connection, socket, &topic, &stopping).await;
                report(&pool, &slot.connection, &topic, &end);
            }
        }))
    }

    /// A sender repeats nothing.
    fn stops_before_broker(&self) -> bool {
        true
    }
}

/// The peer's program is told nothing, so the log is the only place that says why.
fn report(pool: &Pool, connection: &Connection, topic: &str, end: &End) {
    let (End::Refused(error) | End::Failed(error)) = end else { return };
    if matches!(end, End::Refused(_)) {
        pool.broker.with_session(connection.session.clone()).count_rejection(error);
    }
    pool.warn(&format!(
        "the ZeroMQ socket at {} is disconnected from topic {topic}: {error}",
        connection.session.address
    ));
}

async fn run(
    (pool, prefixes): (&Pool, &StateBudget),
    connection: &Arc<Connection>,
    socket: std::net::TcpStream,
    topic: &str,
    stopping: &CancellationToken,
) -> Result<Infallible, End> {
    // Until a handshake has succeeded, a socket keeps its messages.
    pool.broker.check_not_standby().map_err(End::Refused)?;
    let (mut input, mut output) = split(&pool.broker, TcpStream::from_std(socket)?);
    let mut login = Login::new(&pool.broker, Arc::clone(connection));
    let closing = || async {
        stopping.run_until_cancelled(connection.close.cancelled()).await;
    };
    let peer = tokio::select! {
        greeted = timeout(pool.limits.handshake_max(), greet(&mut input, &mut output, &mut login)) => {
            greeted.map_err(|_| refused("its handshake timed out"))??
        }
        () = closing() => return Err(End::Closed),
    };
    connection.note_client_name(|| Some(peer.kind.name()));
    let is_sender = matches!(peer.kind, Kind::Push | Kind::Pub);
    let operation = if is_sender { Operation::Write } else { Operation::Read };
    peer.broker.refuse_early(operation, ResourceType::Topic, topic).map_err(End::Refused)?;
    let topic = peer.broker.publishing().open_topic(topic, Some(1), BTreeMap::new()).await?;
    let (budget, mut followed) =
        (CallBudget::new(&pool.follow_limit, Arc::clone(connection)), FollowedPartitions::default());
    budget.follow(if is_sender { 0 } else { topic.partitions.len() }, &mut followed).map_err(End::Refused)?;
    let serving = async {
        match peer.kind {
            Kind::Push | Kind::Pub => {
                sender::serve(&peer, (input, output), &topic.name, (pool, connection), closing()).await
            }
            Kind::Pull => worker::serve(&peer, (input, output), &topic.name, &budget, closing()).await,
            Kind::Sub => {
                let account = prefixes.open_account(None);
                subscriber::serve(&peer, (input, output), &topic, &budget, account, closing()).await
            }
        }
    };
    tokio::select! {
        ended = serving => ended,
        error = login.until_ended() => Err(End::Failed(error)),
    }
}

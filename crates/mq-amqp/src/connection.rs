//! One connection from its first byte to its last.

use crate::client::{Client, Listener};
use crate::dispatcher::Dispatcher;
use crate::handshake::shake_hands;
use crate::input::Input;
use crate::outbox::Outbox;
use crate::refusal::{Ending, Ends};
use crate::server::Server;
use mq_broker::tls::{self, Accepted, Port, Stream};

use mq_exchanges::refusal::CONNECTION_FORCED;
use mq_port::{CallBudget, Connection, ConnectionSlot, SharedStream};
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// How long the broker may take to confirm messages, release records and delete queues when a connection ends. What is
/// left then goes on in the background.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(5);
/// How long the client gets for each step of closing. Closing on unread frames would destroy unsent ones.
const LINGER_TIME_MAX: Duration = Duration::from_secs(1);

/// Both directions of a connection.
struct Socket {
    input: Input<SharedStream>,
    outbox: Arc<Outbox>,
    /// A task of its own, or a client that sends without a pause would leave it no turn.
    writer: JoinSet<io::Result<()>>,
}

/// Serves a connection until it ends.
pub(crate) async fn serve(server: Arc<Server>, slot: ConnectionSlot, socket: std::net::TcpStream) {
    let (pool, connection) = (&server.pool, &slot.connection);
    let warn = |why: &str| {
        // Quoted, because the texts have names in them that the client has chosen.
        pool.warn(&format!("the AMQP client at {} is disconnected: {why:?}", connection.session.address));
    };
    let opening = async { Ok(pool.open(Port::Amqp, socket, &connection.session).await?) };
    let stream = match in_time(&server, connection, opening).await {
        Ok(Accepted::Allowed(stream)) => stream,
        Ok(Accepted::NeedsTls(_)) => {
            return warn("it does not speak TLS, which this port needs; use amqps://");
        }
        Err(_) => return,
    };
    let certificate = tls::certificate_of(&stream);
    let address = tls::socket_of(&stream).local_addr().ok();
    let listener = Listener { address, has_tls: matches!(stream, Stream::Right(_)) };
    let mut socket = Socket::new(connection.fence.watch(&pool.broker, stream), &server);
    let handshake =
        Box::pin(shake_hands(&server, connection, certificate, &mut socket.input, &socket.outbox));
    let ending = match in_time(&server, connection, handshake).await {
        Ok((host, negotiated)) => {
            let broker = host.session();
            let client = Client {
                pool: Arc::clone(pool),
                connection: Arc::clone(connection),
                budget: CallBudget::new(&pool.follow_limit, Arc::clone(connection)),
                memory: server.budgets.open_accounts(broker.authority().user_with_share(broker.session())),
                broker: broker.clone(),
                listener,
                consumer_timeout: server.consumer_timeout,
                host,
                negotiated,
                outbox: Arc::clone(&socket.outbox),
                is_told_blocked: AtomicBool::new(false),
            };
            serve_frames(&server, Arc::new(client), &mut socket).await
        }
        Err(ending) => ending,
    };
    ending.warning().map(warn);
    match connection.close_reason() {
        // The client may never get the reason, and then fails over only when the socket is dropped.
        Some(_) if pool.broker.loses_large_packets() => {
            _ = timeout(LINGER_TIME_MAX, socket.close(&ending)).await;
        }
        Some(_) => socket.close(&ending).await,
        None => _ = connection.close.run_until_cancelled(socket.close(&ending)).await,
    }
}

/// The end of a connection that the broker closes. Without a reason, nothing is sent: the slot or the memory of the
/// connection is needed at once.
fn closed(connection: &Connection) -> Ending {
    match connection.close_reason() {
        Some(reason) => CONNECTION_FORCED.ends(reason),
        None => Ending::Lost,
    }
}

/// A step of opening a connection, which may be cut short.
async fn in_time<T>(
    server: &Server,
    connection: &Connection,
    step: impl Future<Output = Result<T, Ending>>,
) -> Result<T, Ending> {
    tokio::select! {
        done = step => done,
        () = sleep(server.pool.limits.handshake_max()) => Err(Ending::Lost),
        () = server.stopping.cancelled() => Err(Ending::Lost),
        () = connection.close.cancelled() => Err(Ending::Lost),
    }
}

/// Handles frames until the connection ends, and then gives up all that the client holds.
async fn serve_frames(server: &Server, client: Arc<Client>, socket: &mut Socket) -> Ending {
    let mut dispatcher = Dispatcher::new(Arc::clone(&client));
    let broken = async {
        socket.writer.join_next().await;
        // A client may send and close without reading. What it has sent is still carried out.
        sleep(LINGER_TIME_MAX / 2).await;
    };
    let ending = tokio::select! {
        Err(ending) = dispatcher.run(&mut socket.input) => ending,
        () = broken => Ending::Lost,
        () = client.connection.close.cancelled() => closed(&client.connection),
        error = client.broker.until_session_ends() => CONNECTION_FORCED.ends(error),
        () = server.stopping.cancelled() => {
            CONNECTION_FORCED.ends("broker forced connection closure with reason 'shutdown'")
        }
    };
    if ending.close_method().is_none() {
        socket.writer.abort_all();
        socket.outbox.discard();
    }
    // A broker that has withdrawn would keep the client waiting for confirms that cannot come.
    let drain_time = if server.pool.broker.withdrawal().is_some() { Duration::ZERO } else { DRAIN_TIME_MAX };
    let _ = timeout(drain_time, Box::pin(dispatcher.close())).await;
    ending
}

impl Socket {
    fn new(stream: SharedStream, server: &Server) -> Socket {
        let output = stream.clone();
        let (outbox, mut writer) = (Arc::<Outbox>::default(), JoinSet::new());
        let written = Arc::clone(&outbox);
        writer.spawn(async move { written.write_to(output).await });
        Socket { input: Input::new(stream, &server.budgets.read_ahead), outbox, writer }
    }

    async fn close(mut self, ending: &Ending) {
        self.outbox.set_heartbeat(None);
        if let Some(close_method) = ending.close_method() {
            self.outbox.send(0, &close_method);
        }
        match ending {
            // Clients that find the socket closed before they have answered report that, and not the reason.
            Ending::Refused(..) => _ = timeout(LINGER_TIME_MAX, self.input.until_close_ok()).await,
            // lapin reports an error if it reads the end of the stream together with `connection.close-ok`.
            Ending::Asked => _ = timeout(LINGER_TIME_MAX, self.input.until_closed()).await,
            Ending::Dropped(_) | Ending::Lost => {}
        }
        self.outbox.finish();
        let _ = timeout(DRAIN_TIME_MAX, self.writer.join_next()).await;
        let _ = timeout(LINGER_TIME_MAX, self.input.until_closed()).await;
    }
}

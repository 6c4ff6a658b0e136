//! One streaming call of a consumer or a queue consumer, which notices when its broker hangs.

use tokio::{
    sync::mpsc,
    time::{Instant, timeout_at},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use crate::{
    brokers::{Brokers, PROBE_DELAY},
    client::Reply,
    connection::Connection,
    error::ClientError,
};

/// The most actions that wait for the connection.
const ACTIONS_MAX: usize = 1_024;

#[derive(Debug)]
pub(crate) struct Call<Req, Res> {
    pub(crate) broker: Connection,
    pub(crate) actions: mpsc::Sender<Req>,
    pub(crate) responses: Streaming<Res>,
    /// When to find out whether the broker hangs, if no response comes.
    check_at: Instant,
}

impl<Req, Res> Call<Req, Res> {
    /// Opens the call on a connection of its own.
    pub(crate) async fn open<Opened: Reply<Streaming<Res>>>(
        brokers: &Brokers,
        broker: &Connection,
        begin: impl FnOnce(Connection, ReceiverStream<Req>) -> Opened,
    ) -> Result<Self, ClientError> {
        let (actions, queue) = mpsc::channel(ACTIONS_MAX);
        let opened = async {
            let connection = broker.connect_again().await?;
            begin(connection, ReceiverStream::new(queue)).await.map_err(|status| broker.error(&status))
        };
        let responses = brokers.unless_silent(broker, opened).await?.into_inner();
        Ok(Call { broker: broker.clone(), actions, responses, check_at: Instant::now() + PROBE_DELAY })
    }

    /// The next response; `None`: there was none for a while, and the broker is being probed. After an error the call
    /// must be given up. The future can be dropped at any time.
    pub(crate) async fn receive(&mut self, brokers: &Brokers) -> Result<Option<Res>, ClientError> {
        let response = timeout_at(self.check_at, self.responses.message()).await;
        self.check_at = Instant::now() + PROBE_DELAY;
        let broker = &self.broker;
        match response {
            Ok(Ok(Some(response))) => Ok(Some(response)),
            Ok(Ok(None)) => Err(broker.error(&Status::unavailable("the stream has ended"))),
            Ok(Err(status)) => Err(broker.error(&status)),
            Err(_) if brokers.is_silent(broker) => {
                let waited = brokers.options.silence_timeout;
                Err(ClientError::TimedOut { endpoint: broker.endpoint().to_owned(), waited })
            }
            Err(_) => {
                brokers.suspect(broker);
                Ok(None)
            }
        }
    }
}

/// Drops responses until the broker ends the call, or falls silent.
pub(crate) async fn drain<Res>(brokers: &Brokers, broker: &Connection, responses: &mut Streaming<Res>) {
    let drained = async {
        while let Ok(Some(_)) = responses.message().await {}
        Ok(())
    };
    let _ = brokers.unless_silent(broker, drained).await;
}

//! FetchStream: pushes records of many partitions on one stream, as long as the client grants credit.
//!
//! Each stream has one task, which handles the client's requests between the responses of its [`Readers`].

use super::consumer::partition_request;
use super::convert::partition;
use super::paced_requests::PacedRequests;
use super::readers::{ChosenBy, Next, Readers, correlation_id, credit_bytes};
use super::response_stream::{Responses, stream_with_permits, until_stopped};
use crate::call::Call;
use crate::status::{Answer, invalid};
use futures::FutureExt;
use mq_broker::BrokerSession;
use mq_broker::api::Error;
use mq_port::ResponsePermit;
use mq_proto::v1;
use mq_proto::v1::fetch_stream_request::Action;
use tokio::sync::mpsc;
use tonic::Streaming;

struct FetchStream {
    readers: Readers,
    /// The largest response, in bytes.
    bytes_max: usize,
}

/// Serves one stream until the client cancels the call, or half-closes it and has no credit left.
pub(super) async fn fetch_stream(
    call: &Call,
    requests: Streaming<v1::FetchStreamRequest>,
) -> Answer<Responses<v1::FetchStreamResponse>> {
    let (call, requests) = (call.clone().for_reading(), PacedRequests::new(requests));
    Ok(stream_with_permits(&call, |responses| {
        until_stopped(call.clone(), run(call.clone(), requests, responses))
    }))
}

async fn run(
    call: Call,
    mut requests: PacedRequests<v1::FetchStreamRequest>,
    responses: mpsc::Sender<(v1::FetchStreamResponse, ResponsePermit)>,
) -> Answer<()> {
    let Some(Action::Start(start)) = requests.message().await?.and_then(|request| request.action) else {
        return Err(invalid("action", "the first message of a FetchStream is `start`").into());
    };
    let broker = call.broker.clone();
    let mut stream = FetchStream::start(call, start)?;
    let mut open = true;
    loop {
        let pause = match stream.readers.next_response().await {
            Next::Response(fetched, permit) => {
                let response = v1::FetchStreamResponse { fetched: Some(*fetched) };
                if responses.send((response, permit)).await.is_err() {
                    return Ok(()); // the client has gone
                }
                // First handle the requests that have arrived meanwhile. After a seek, records from the old offset are
                // useless to the client.
                while open && let Some(request) = next_request(&broker, &mut requests).now_or_never() {
                    match request? {
                        Some(request) => stream.handle(request)?,
                        None => open = false,
                    }
                }
                continue;
            }
            Next::Wait(pause) => pause,
        };
        if !open && !stream.readers.has_credit() {
            return Ok(()); // the client has half-closed the stream, so it can grant no more credit
        }
        tokio::select! {
            request = next_request(&broker, &mut requests), if open => match request? {
                Some(request) => stream.handle(request)?,
                None => open = false,
            },
            () = stream.readers.wait(pause) => {}
        }
    }
}

/// The next request; `None`: the client has sent its last one. The future can be dropped at any time.
async fn next_request(
    broker: &BrokerSession,
    requests: &mut PacedRequests<v1::FetchStreamRequest>,
) -> Answer<Option<v1::FetchStreamRequest>> {
    let request = requests.message().await?;
    if let Some(Action::Seek(_)) = request.as_ref().and_then(|request| request.action.as_ref()) {
        requests.charge(broker);
    }
    Ok(request)
}

impl FetchStream {
    fn start(call: Call, start: v1::FetchStart) -> Result<FetchStream, Error> {
        let call = call.with_isolation(start.isolation_level)?;
        let bytes_max = call.stream_bytes_max();
        let readers = Readers::new(call, ChosenBy::Client, start.format, start.credit_bytes)?;
        let mut stream = FetchStream { readers, bytes_max };
        stream.seek(0, start.partitions)?;
        Ok(stream)
    }

    /// Handles a request of the client.
    fn handle(&mut self, request: v1::FetchStreamRequest) -> Result<(), Error> {
        match request.action {
            Some(Action::Credit(credit)) => credit_bytes(credit).map(|bytes| self.readers.grant(bytes)),
            Some(Action::Seek(seek)) => self.seek(correlation_id(&seek)?, seek.partitions),
            Some(Action::Remove(remove)) => self.remove(remove.partitions),
            Some(Action::Start(_)) => {
                Err(invalid("action", "`start` comes once; use `seek` to add or move partitions"))
            }
            None => Err(Error::Unimplemented { what: "this action of a FetchStream".to_owned() }),
        }
    }

    fn seek(&mut self, correlation_id: i64, partitions: Vec<v1::FetchPartition>) -> Result<(), Error> {
        for item in partitions {
            self.readers.seek(partition_request(item, self.bytes_max)?, correlation_id)?;
        }
        self.readers.follow()
    }

    fn remove(&mut self, partitions: Vec<v1::TopicPartition>) -> Result<(), Error> {
        for item in partitions {
            self.readers.remove(&partition(Some(item))?);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;

//! The client process, which carries out one task at a time and measures it.
//!
//! It uses the generated gRPC code without the client library, because the broker is measured and not the library.

mod disk;
mod fetch;
mod long_log;
mod open_loop;
mod produce;

use crate::helper;
use crate::task::{Sample, Task};
use anyhow::{Context, Result};
use mq_proto::v1;
use mq_proto::v1::admin_service_client::AdminServiceClient;
use std::net::SocketAddr;
use std::time::Duration;
use tonic::transport::{Channel, Endpoint};

pub use disk::{reserved, zeroed};
pub use fetch::FETCH_BYTES;

/// The largest HTTP/2 frame that the client accepts. The default of 16 KiB would halve the throughput.
const FRAME_BYTES: u32 = 256 << 10;
/// Flow-control window of one stream.
const STREAM_WINDOW_BYTES: u32 = 16 << 20;
/// Flow-control window of one connection.
const CONNECTION_WINDOW_BYTES: u32 = 32 << 20;
/// The largest response that the client accepts. The default of tonic is 4 MiB.
const RESPONSE_BYTES_MAX: usize = 16 << 20;
/// After this time, a task fails.
const TASK_TIMEOUT: Duration = Duration::from_secs(600);

/// Carries out tasks until the benchmark closes the pipe.
///
/// # Errors
/// The benchmark has ended without closing the pipe.
pub fn run() -> Result<()> {
    let runtime = tokio::runtime::Runtime::new().context("cannot start the client's threads")?;
    helper::serve(|task: Task| {
        let done = runtime.block_on(async { tokio::time::timeout(TASK_TIMEOUT, perform(task)).await });
        done.with_context(|| format!("it was not done after {} s", TASK_TIMEOUT.as_secs()))?
    })
}

async fn perform(task: Task) -> Result<Sample> {
    match task {
        Task::CreateTopic { server, topic, partitions } => {
            let partition_count = i32::try_from(partitions)?;
            let request = v1::CreateTopicRequest { topic, partition_count, ..Default::default() };
            AdminServiceClient::new(connect(server).await?).create_topic(request).await?;
            Ok(Sample::default())
        }
        Task::PurgeTopic { server, topic } => {
            let request = v1::DeleteTopicRequest { topic, purge: true, ..Default::default() };
            AdminServiceClient::new(connect(server).await?).delete_topic(request).await?;
            Ok(Sample::default())
        }
        Task::Produce { server, load } => produce::run(&[server], &load).await,
        Task::ProduceToCluster { servers, load } => produce::run(&servers, &load).await,
        Task::OpenLoop { server, topic, per_second, requests, records } => {
            open_loop::run(server, &topic, per_second, requests, records).await
        }
        Task::Fetch { server, topic, form, connections, records, batches, passes } => {
            let plan = fetch::Plan { topic, form, records, batches, passes };
            fetch::run(server, plan, connections).await
        }
        Task::FetchAtRandom { server, topic, end_offset, fetches } => {
            long_log::fetch_at_random(server, &topic, end_offset, fetches).await
        }
        Task::FirstAck { server, topic } => long_log::first_ack(server, &topic).await,
        Task::Write { dir, space, writers, writes, write_bytes } => {
            disk::run(&dir, space, writers, writes, write_bytes)
        }
    }
}

/// Opens a new connection with settings for high throughput.
pub async fn connect(server: SocketAddr) -> Result<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{server}"))?
        .tcp_nodelay(true)
        .http2_adaptive_window(false)
        .max_frame_size(FRAME_BYTES)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
    endpoint.connect().await.with_context(|| format!("{server} accepts no connection"))
}

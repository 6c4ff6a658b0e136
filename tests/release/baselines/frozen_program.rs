//! A program that names every released field, variant and method of `mq-client` and `mq-proto`.
//!
//! If it does not compile, a change breaks the programs of users: see `tests/baselines/README.md`. Nothing calls it, so
//! the compiler only checks its types.

#![allow(dead_code, deprecated, unused_imports, clippy::all, reason = "generated lines, which are never run")]

use std::path::Path;
use std::pin::Pin;

use bytes::Bytes;
use futures::stream::{Pending, Stream};
use mq_client::ProducerRecord;
use mq_proto::v1;
use tonic::codegen::BoxStream;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

type Interceptor = fn(Request<()>) -> Result<Request<()>, Status>;

fn any<T>() -> T {
    unreachable!("the program is never run")
}

/// Programs await calls in spawned tasks.
fn is_send(_: impl Future + Send) {}

macro_rules! compiles {
    ($expression:expr) => {
        const _: () = {
            fn never_called() {
                let _ = $expression;
            }
        };
    };
}

include!("../../baselines/program.txt");

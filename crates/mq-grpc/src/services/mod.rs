//! The services: one file each, which converts requests, calls the broker, and converts the results back.
//!
//! `read`, `fetch_stream` and `produce_stream` are the streams of their services. Several services use `convert`
//! (partitions, offsets, timestamps), `describe`, `record`, and `cursor` (builds responses from records).

/// Implements a service from the list of its calls, each as `name(Request) -> Response;`. The function `name` answers
/// the call: it takes the [`Call`](crate::call::Call) and the request, and returns an [`Answer`](crate::status::Answer).
/// Each function that is listed after the request makes a further argument from the call's headers, and a name after a
/// semicolon adds an optional extension of the request. To send headers, `name` returns a `tonic::Response`.
macro_rules! service {
    (
        impl $service:ident for $server:ident;
        $($name:ident($request:ty $(, $header:ident)* $(; $extension:ident)?)
            -> $($response:ident)::+ $(<$message:ty>)?;)+
    ) => {
        #[tonic::async_trait]
        impl $service for $server {
            $(async fn $name(
                &self,
                request: tonic::Request<$request>,
            ) -> Result<tonic::Response<$($response)::+ $(<$message>)?>, tonic::Status> {
                // The compiler must prove that the future is `Send`. Under the lifetime bounds that `async_trait` adds, it
                // would prove that for the whole broker anew in each call, which takes minutes in all.
                fn answer(
                    request: tonic::Request<$request>,
                ) -> tonic::codegen::BoxFuture<tonic::Response<$($response)::+ $(<$message>)?>, tonic::Status> {
                    let call = $crate::call::Call::of(request.extensions());
                    $(let $header = $header(request.metadata().as_ref());)*
                    $(let $extension = request.extensions().get().cloned();)?
                    let request = request.into_inner();
                    Box::pin(async move {
                        $crate::services::withdrawal::check(&call, stringify!($service))?;
                        let answer = $name(&call, request $(, $header)* $(, $extension)?).await.map(Into::into);
                        $(let answer = answer.map($crate::transport::stream_encoding::encode::<$message>);)?
                        answer.map_err(|failure| failure.into_status(&call.broker))
                    })
                }
                answer(request).await
            })+
        }
    };
}

pub(crate) mod access;
pub(crate) mod admin;
pub(crate) mod backup;
pub(crate) mod cluster;
mod connections;
mod consume;
pub(crate) mod consumer;
pub(crate) mod convert;
mod cursor;
mod decisions;
mod definitions;
pub(crate) mod describe;
mod disks;
pub(crate) mod exchange;
mod existing_topic;
mod fetch_stream;
pub(crate) mod group;
pub(crate) mod job;
pub(crate) mod keyed;
mod paced_requests;
mod produce_many;
mod produce_stream;
pub(crate) mod producer;
pub(crate) mod queue;
mod read;
mod readers;
mod record;
mod response_stream;
pub(crate) mod schedule;
pub(crate) mod search;
pub(crate) mod stats;
pub(crate) mod transaction;
mod units;
mod withdrawal;

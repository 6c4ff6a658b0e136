//! The HTTP API, RabbitMQ's management API and the files of the console, on the gRPC port. Every route calls the gRPC
//! services in the process, or `mq-management`, so no call is written twice and no permission is checked here.
//!
//! `route` finds what a request is for. `connect` serves any call as JSON by its descriptor; `produce`, `read`, `jobs`
//! and `queues` are the short routes; `openapi` describes both; `management` has the routes under `/api`, and `console` the
//! static files. `body`, `query`, `respond` and `refusal` are what they share.

mod body;
mod connect;
mod console;
mod cursor;
pub mod fuzzing;
mod jobs;
mod keyed;
mod management;
mod openapi;
mod pieces;
mod produce;
mod query;
mod queues;
mod read;
mod refusal;
mod respond;
mod route;
mod server;

pub use console::OidcLogin;
pub use mq_management::api::Listener;
pub use server::Http;

type Request = http::Request<tonic::body::Body>;
type Response = http::Response<tonic::body::Body>;

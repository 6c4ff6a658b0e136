//! The HTTP API on a real broker, over HTTP/1. Browsers and Connect's own client are in `console/tests`, and the
//! permissions of all calls as JSON in the tests of `mq-grpc`.

mod calls;
mod definitions;
mod jobs;
mod logins;
mod management;
mod management_permissions;
mod monitoring;
mod produce;
mod queues;
mod read;
mod round_trips;
mod server;

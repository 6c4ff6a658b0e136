//! The port on a real broker, with requests that no client library lets through, or at moments that none can choose.
//! The libraries themselves are in `tests/clients/rocketmq`.

mod classic;
mod client;
mod consuming;
mod logins;
mod refusals;
mod transactions;

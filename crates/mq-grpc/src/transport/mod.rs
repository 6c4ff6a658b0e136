//! The layers between the HTTP server of `mq-port` and the services.

pub(crate) mod calls;
pub(crate) mod guard;
pub(crate) mod logins;
pub(crate) mod stream_decoding;
pub(crate) mod stream_encoding;

#[cfg(test)]
mod tests;

//! The layers between the HTTP server of `mq-port` and the services.

pub(crate) mod calls;
pub(crate) mod guard;
pub(crate) mod logins;

#[cfg(test)]
mod tests;

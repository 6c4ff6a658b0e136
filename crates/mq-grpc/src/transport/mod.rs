//! The layers between the HTTP server of `mq-port` and the services, and bodies that hold to its budgets.

pub(crate) mod calls;
pub(crate) mod guard;
pub(crate) mod logins;
pub(crate) mod request_body;
pub(crate) mod response_body;

#[cfg(test)]
mod tests;

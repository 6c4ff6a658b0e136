//! The port on a real broker, with frames made by hand. The libraries are in `tests/clients/rocketmq`.

mod logins;
mod socket;
mod traffic;

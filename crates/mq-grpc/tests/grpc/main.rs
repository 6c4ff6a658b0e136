//! The whole front end on a real broker, called over a real connection.

mod access;
mod admin;
mod cluster;
mod compaction;
mod consume;
mod error_counts;
mod every_call;
mod fetch;
mod fetch_stream;
mod forward;
mod groups;
mod guard;
mod idempotence;
mod large_batch;
mod limits;
mod list_offsets;
mod permissions;
mod produce;
mod produce_stream;
mod queue_streams;
mod queues;
mod read;
mod running;
mod stop;
mod timestamps;
mod users;

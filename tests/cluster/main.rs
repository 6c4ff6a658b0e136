//! Tests of the programs as they are shipped: real processes, real disks and real networks.

mod ack_order;
mod bad_input;
mod bench;
mod chaos;
mod cli;
mod container;
mod cuts;
mod damaged_files;
mod deleted_files;
mod direct_writes;
mod everyday;
mod failed_sync;
mod full_disk;
mod grpc_web;
mod half_alive;
mod health;
mod hostile;
mod kill_loop;
mod lost_partition;
mod namesakes;
mod paused;
mod read_conformance;
mod replay;
mod security;
mod setup;

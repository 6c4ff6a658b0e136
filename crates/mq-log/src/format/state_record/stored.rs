//! The messages of a state file, generated from `proto/mq/store/v1/state_file.proto`.

#![expect(unreachable_pub, reason = "generated code")]

include!(concat!(env!("OUT_DIR"), "/mq.store.v1.state_file.rs"));

//! The messages of a state log, generated from `proto/mq/store/v1/state_log.proto`.

#![expect(unreachable_pub, reason = "generated code")]

include!(concat!(env!("OUT_DIR"), "/mq.store.v1.state_log.rs"));

//! The messages that are stored, or sent between brokers: the code that is generated from `proto/mq/store/v1`.
//!
//! Most of them are used as they are, under the names that the other modules of this crate give them.

#![expect(missing_docs, reason = "the .proto files explain only the fields whose names do not say all")]

pub mod access {
    include!(concat!(env!("OUT_DIR"), "/mq.store.v1.access.rs"));
}

pub mod archive {
    include!(concat!(env!("OUT_DIR"), "/mq.store.v1.archive.rs"));
}

pub mod backup {
    include!(concat!(env!("OUT_DIR"), "/mq.store.v1.backup.rs"));
}

pub mod controller {
    include!(concat!(env!("OUT_DIR"), "/mq.store.v1.controller.rs"));
}

pub mod groups {
    include!(concat!(env!("OUT_DIR"), "/mq.store.v1.groups.rs"));
}

pub mod partition {
    include!(concat!(env!("OUT_DIR"), "/mq.store.v1.partition.rs"));
}

pub mod queues {
    include!(concat!(env!("OUT_DIR"), "/mq.store.v1.queues.rs"));
}

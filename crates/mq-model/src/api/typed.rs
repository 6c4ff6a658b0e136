//! Pairs each request with the type of its reply.
//!
//! Requests and replies travel in enums. A caller that sends a [`GroupCall`] or a [`QueueCall`] gets the reply's own
//! type back. A request without a type of its own is sent as the enum, and its reply is opened with `try_into`.

use super::{Error, Produced, ProducerState, Reply};
use crate::controller;
use crate::groups::{self};
use crate::queues::{self};
use mq_types::Level;
use std::ops::Range;
use std::sync::Arc;

/// Implements `TryFrom` for the content of each variant.
macro_rules! contents {
    ($replies:ty { $($variant:ident($content:ty),)+ }) => {$(
        impl TryFrom<$replies> for $content {
            type Error = Error;

            fn try_from(reply: $replies) -> Result<$content, Error> {
                type Replies = $replies;
                let Replies::$variant(content) = reply else { return Err(Error::WRONG_REPLY) };
                Ok(content)
            }
        }
    )+};
}

/// Declares a trait for the requests of one enum, and implements it for the enum and the content of each variant.
macro_rules! calls {
    ($(#[$doc:meta])* $call:ident: $requests:ty => $replies:ty { $($variant:ident($request:ty) => $reply:ty,)+ }) => {
        $(#[$doc])*
        pub trait $call: Into<$requests> + Send {
            /// The reply to this request.
            type Reply;

            /// Opens the reply.
            ///
            /// # Errors
            /// The reply belongs to another kind of request.
            fn open(reply: $replies) -> Result<Self::Reply, Error>;
        }

        impl $call for $requests {
            type Reply = $replies;

            fn open(reply: $replies) -> Result<$replies, Error> {
                Ok(reply)
            }
        }

        $(impl From<$request> for $requests {
            fn from(request: $request) -> Self {
                Self::$variant(request)
            }
        }

        impl $call for $request {
            type Reply = $reply;

            fn open(reply: $replies) -> Result<$reply, Error> {
                reply.try_into()
            }
        })+
    };
}

calls! {
    /// A request to a coordinator.
    GroupCall: groups::Request => groups::Reply {
        Heartbeat(groups::Heartbeat) => groups::HeartbeatReply,
        Commit(groups::Commit) => (),
        FetchOffsets(groups::FetchOffsets) => groups::Offsets,
        Seek(groups::Seek) => groups::Changes,
        Undo(groups::Undo) => groups::Changes,
        History(groups::History) => groups::Changes,
        Describe(groups::Describe) => groups::GroupDescription,
        List(groups::List) => groups::GroupPage,
        RemoveMember(groups::RemoveMember) => groups::GroupDescription,
        Delete(groups::Delete) => groups::GroupDescription,
        Join(groups::Join) => groups::Joined,
        Sync(groups::SyncAssignment) => groups::Synced,
    }
}

calls! {
    /// A request to the leader of a queue's partition.
    QueueCall: queues::Operation => queues::Reply {
        Pull(queues::Pull) => queues::Pulled,
        Acknowledge(queues::Acknowledge) => queues::Tokens,
        Peek(queues::Peek) => queues::Peeked,
    }
}

contents!(Reply {
    Produced(Produced),
    FoundKeys(crate::keys::FoundKeys),
    LastTicks(Vec<crate::schedules::LastTick>),
    Producers(Vec<ProducerState>),
    Controller(controller::Reply),
    Group(groups::Reply),
    Queue(queues::Reply),
    Archive(crate::archive::Reply),
});

contents!(controller::Reply {
    Topic(Arc<crate::image::Topic>),
    Moves(Vec<controller::Move>),
    Level(Level),
    ProducerIds(Range<i64>),
});

contents!(groups::Reply {
    Done(()),
    Heartbeat(groups::HeartbeatReply),
    Offsets(groups::Offsets),
    Changes(groups::Changes),
    Group(groups::GroupDescription),
    Groups(groups::GroupPage),
    Joined(groups::Joined),
    Synced(groups::Synced),
    Roster(groups::Roster),
    Positions(groups::Positions),
    Producer(groups::Producer),
    Enlisted(i32),
    Transactions(groups::TransactionPage),
    Held(groups::HeldCommits),
    Released(u64),
    Saved(groups::SavedGroups),
});

contents!(queues::Reply {
    Pulled(queues::Pulled),
    Acknowledged(queues::Tokens),
    Described(Box<queues::Summary>),
    Peeked(queues::Peeked),
    Lent(queues::Loan),
    Jobs(queues::JobStatuses),
    FoundJobs(queues::FoundJobs),
    Changed(u64),
});

//! A *companion* is a hidden topic with one partition and one queue, in which records wait before they are appended to their
//! own topic. Its name and id follow from those of that topic, and no client can create a topic with such a name.

use crate::Feature;
use mq_types::{Level, TopicId};

/// `x-delayed-message` exchanges that route a message when it is due, and [`DELAYED_MESSAGES_TOPIC`].
pub const DELAYED_ROUTING: Feature =
    Feature { name: "routing a delayed message when it is due", level: Level::SIXTEENTH };

/// The name of the one companion that has no topic. Its scheduled records are the messages that exchanges hold back.
pub const DELAYED_MESSAGES_TOPIC: &str = "~exchanges~due";

/// The group of the queue with a topic's half messages.
pub const UNRESOLVED_GROUP: &str = "unresolved";

/// What waits in a companion. A topic can have one of each kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Companion {
    /// Half messages, which a producer commits.
    Halves,
    /// Scheduled records, which their queue commits when they are due. They have a companion of their own, or half
    /// messages that no producer answers for would hold them up.
    Scheduled,
}

impl Companion {
    /// All kinds.
    pub const ALL: [Companion; 2] = [Companion::Halves, Companion::Scheduled];

    /// The kind of the companion with this name; `None`: it is the name of an ordinary topic.
    pub fn named(name: &str) -> Option<Companion> {
        Companion::ALL.into_iter().find(|kind| name.ends_with(kind.suffix()))
    }

    /// What the companion's name has after that of its topic.
    pub fn suffix(self) -> &'static str {
        match self {
            Companion::Halves => "~half",
            Companion::Scheduled => "~due",
        }
    }

    /// The group of the companion's queue.
    pub fn group(self) -> &'static str {
        match self {
            Companion::Halves => UNRESOLVED_GROUP,
            Companion::Scheduled => "scheduled",
        }
    }

    /// What messages for people call the companion's records.
    pub fn contents(self) -> &'static str {
        match self {
            Companion::Halves => "half messages",
            Companion::Scheduled => "scheduled records",
        }
    }

    /// Leads from the id of a topic to that of its companion, and back. A restore also changes ids by XOR, which keeps the pair.
    pub fn counterpart(self, id: TopicId) -> TopicId {
        let mask = match self {
            Companion::Halves => 0xff,
            Companion::Scheduled => 0xa5,
        };
        TopicId(id.0.map(|byte| byte ^ mask))
    }
}

/// The name of the topic whose companion has this name.
pub fn topic_of_companion(name: &str) -> Option<&str> {
    name.strip_suffix(Companion::named(name)?.suffix())
}

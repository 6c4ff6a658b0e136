//! The other filters that consumers of a queue wait for, and which of these consumers may replace the queue's.

use mq_queue_filter::Condition;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A consumer that has not asked for its filter for so long has given up, in ms.
const WISH_MS_MAX: u64 = 5_000;
/// How long a consumer has for the change that it was granted, in ms.
const GRANT_MS: u64 = 10_000;
/// How long a new leader takes to hear of the consumers that wait, in ms. They ask twice a second.
const UNHEARD_MS: u64 = 2_000;
/// How many filters are told apart. With more, any record counts as wished.
const WISHES_MAX_COUNT: usize = 8;

#[derive(Default)]
pub(super) struct Wishes {
    by_text: BTreeMap<String, Wish>,
    /// Until when there may be wishes that are not listed.
    unlisted_until_ms: Option<u64>,
    granted: Option<Grant>,
    /// The conditions of all wishes, as scans get them.
    pub(super) conditions: Arc<[Arc<Condition>]>,
}

struct Wish {
    condition: Arc<Condition>,
    until_ms: u64,
    is_refused: bool,
}

struct Grant {
    text: String,
    until_ms: u64,
}

impl Wishes {
    /// The wishes at a new leader, whose predecessor may have known some.
    pub(super) fn inherited(now_ms: u64) -> Wishes {
        let mut wishes = Wishes { unlisted_until_ms: Some(now_ms + UNHEARD_MS), ..Wishes::default() };
        wishes.list_conditions();
        wishes
    }

    /// Notes that a consumer waits for this filter, and returns whether it may replace the queue's. `is_unused`: the
    /// consumers of that one have gone.
    ///
    /// Rivals ask all partitions at once, and may each be granted some. So a grant is not renewed while a rival with a
    /// lower text waits, and in the end that one has all.
    pub(super) fn ask(&mut self, text: String, is_unused: bool, now_ms: u64) -> bool {
        self.granted.take_if(|granted| granted.until_ms <= now_ms);
        let is_first = self.by_text.first_key_value().is_none_or(|(first, _)| text <= *first);
        let is_granted = is_unused && self.granted.as_ref().map_or(is_first, |granted| granted.text == text);
        if is_granted && is_first {
            self.granted = Some(Grant { text: text.clone(), until_ms: now_ms + GRANT_MS });
        }
        self.note(text, !is_granted, now_ms + WISH_MS_MAX);
        is_granted
    }

    fn note(&mut self, text: String, is_refused: bool, until_ms: u64) {
        if let Some(wish) = self.by_text.get_mut(&text) {
            (wish.until_ms, wish.is_refused) = (until_ms, is_refused);
        } else if self.by_text.len() < WISHES_MAX_COUNT {
            // An empty text is no filter. One that this version cannot read may want anything.
            let condition = Arc::new(text.parse().unwrap_or_else(|_| Condition::always()));
            self.by_text.insert(text, Wish { condition, until_ms, is_refused });
            self.list_conditions();
        } else if self.unlisted_until_ms.replace(until_ms).is_none() {
            self.list_conditions();
        }
    }

    /// Forgets the wishes that have ended. Returns whether there were any.
    pub(super) fn expire(&mut self, now_ms: u64) -> bool {
        let ended_count = self.by_text.extract_if(.., |_, wish| wish.until_ms <= now_ms).count();
        let has_ended =
            self.unlisted_until_ms.take_if(|until_ms| *until_ms <= now_ms).is_some() || ended_count > 0;
        if has_ended {
            self.list_conditions();
        }
        has_ended
    }

    pub(super) fn next_expiry_ms(&self) -> Option<u64> {
        self.by_text.values().map(|wish| wish.until_ms).chain(self.unlisted_until_ms).min()
    }

    /// The queue has got this filter.
    pub(super) fn fulfil(&mut self, text: &str) {
        self.by_text.remove(text);
        self.list_conditions();
    }

    /// A filter whose consumer was last told to wait.
    pub(super) fn refused(&self, now_ms: u64) -> Option<String> {
        let found = self.by_text.iter().find(|(_, wish)| wish.is_refused && now_ms < wish.until_ms);
        found.map(|(text, _)| text.clone())
    }

    fn list_conditions(&mut self) {
        self.conditions = match self.unlisted_until_ms {
            Some(_) => [Arc::new(Condition::always())].into(),
            None => self.by_text.values().map(|wish| Arc::clone(&wish.condition)).collect(),
        };
    }
}

//! Finds the bindings of a topic exchange whose patterns match a key. In a pattern, `*` is one word and `#` any number.
//!
//! Bindings are sorted by their patterns, so those that begin with the same words are neighbours. That makes the list a
//! trie of words in which a binary search finds each child: an index that takes no memory and is never out of date.
//!
//! The search enters a node at most once, with all positions in the key that the node's words can lead to. So it never
//! backtracks, and at worst looks at each word of each pattern once.

use super::budget::{Budget, OverBudget};
use mq_broker::controller::Binding;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The longest routing key. It has at most one word more than bytes.
pub(super) const KEY_BYTES_MAX: usize = 255;

/// The bindings that match any of these keys, by their patterns. `bindings` are those of one exchange.
pub(super) async fn matching<'a>(
    bindings: &'a [Arc<Binding>],
    keys: &[&str],
    budget: &mut Budget,
) -> Result<BTreeMap<&'a str, &'a [Arc<Binding>]>, OverBudget> {
    let (without_words, with_words) = bindings.split_at(bindings.partition_point(|it| it.key.is_empty()));
    let (mut matched, mut pending, mut words) = (BTreeMap::new(), Vec::new(), Vec::new());
    for key in keys {
        let key = Key::new(key);
        budget.spend_on_key(key.words_count).await?;
        if key.words_count == 0 {
            matched.insert("", without_words);
        }
        pending.push((Node { bindings: with_words, prefix_bytes: 0 }, Positions::only(0)));
        while let Some((node, positions)) = pending.pop() {
            node.words_to_try(&key, &mut words);
            budget.spend_on_key(words.len()).await?;
            for word in &words {
                let positions = key.advance(positions, word);
                if positions.is_empty() {
                    continue;
                }
                let (ending, child) = node.follow(word);
                if let Some(first) = ending.first().filter(|_| positions.contains(key.words_count)) {
                    matched.insert(first.key.as_str(), ending);
                }
                if !child.bindings.is_empty() {
                    pending.push((child, positions));
                }
            }
        }
    }
    Ok(matched)
}

/// The bindings whose patterns begin with the same words, and have at least one more.
struct Node<'a> {
    bindings: &'a [Arc<Binding>],
    /// The length of those words, each with its dot.
    prefix_bytes: usize,
}

impl<'a> Node<'a> {
    fn rest<'b>(&self, binding: &'b Binding) -> &'b str {
        &binding.key[self.prefix_bytes..]
    }

    /// Fills `words` with the words that could come next: those of the patterns or those of the key, whichever are fewer.
    fn words_to_try<'w>(&self, key: &Key<'w>, words: &mut Vec<&'w str>)
    where
        'a: 'w,
    {
        words.clear();
        if self.bindings.len() < key.words.len() {
            for binding in self.bindings {
                let rest = self.rest(binding);
                words.push(rest.split_once('.').map_or(rest, |(word, _)| word));
            }
            words.sort_unstable();
            words.dedup();
        } else {
            words.extend(key.words.keys().copied());
        }
    }

    /// The bindings whose patterns end with this next word, and those whose patterns go on after it.
    fn follow(&self, word: &str) -> (&'a [Arc<Binding>], Node<'a>) {
        let from_word = &self.bindings[self.bindings.partition_point(|it| self.rest(it) < word)..];
        let begins = |it: &Arc<Binding>| self.rest(it).starts_with(word);
        let count = if from_word.first().is_some_and(begins) { from_word.partition_point(begins) } else { 0 };
        // Other bytes sort before the dot and after it: `a`, `a-b`, `a.b`, `ab`.
        let next_byte = |it: &Arc<Binding>| it.key.as_bytes().get(self.prefix_bytes + word.len()).copied();
        let with_word = &from_word[..count];
        let ending = &with_word[..with_word.partition_point(|it| next_byte(it).is_none())];
        let from_dot = &with_word[with_word.partition_point(|it| next_byte(it) < Some(b'.'))..];
        let bindings = &from_dot[..from_dot.partition_point(|it| next_byte(it) == Some(b'.'))];
        (ending, Node { bindings, prefix_bytes: self.prefix_bytes + word.len() + 1 })
    }
}

/// A routing key, taken apart.
struct Key<'a> {
    /// Its words and the two wildcards, each with the positions at which it matches the next word.
    words: BTreeMap<&'a str, Positions>,
    words_count: usize,
}

impl<'a> Key<'a> {
    fn new(key: &'a str) -> Key<'a> {
        assert!(key.len() <= KEY_BYTES_MAX, "a routing key has {} bytes", key.len());
        let (mut words, mut words_count) = (BTreeMap::<&str, Positions>::new(), 0);
        let mut before_words = Positions::default();
        for word in key.split('.').skip(key.is_empty().into()) {
            words.entry(word).or_default().insert(words_count);
            before_words.insert(words_count);
            words_count += 1;
        }
        words.extend([("*", before_words), ("#", before_words)]);
        Key { words, words_count }
    }

    /// The positions that a word of a pattern leads to from these.
    fn advance(&self, from: Positions, word: &str) -> Positions {
        match word {
            "#" => from.with_all_later(),
            _ => self.words.get(word).map(|matching| from.next_where(*matching)).unwrap_or_default(),
        }
    }
}

/// A set of positions in a key, as bits. Position n is after n words.
#[derive(Clone, Copy, Default)]
struct Positions([u64; (KEY_BYTES_MAX + 2).div_ceil(64)]);

impl Positions {
    fn only(position: usize) -> Positions {
        let mut positions = Positions::default();
        positions.insert(position);
        positions
    }

    fn insert(&mut self, position: usize) {
        self.0[position / 64] |= 1 << (position % 64);
    }

    fn contains(self, position: usize) -> bool {
        self.0[position / 64] & (1 << (position % 64)) != 0
    }

    fn is_empty(self) -> bool {
        self.0 == Positions::default().0
    }

    /// The successors of the positions that are in both sets.
    fn next_where(mut self, other: Positions) -> Positions {
        let mut carry = 0;
        for (bits, other) in self.0.iter_mut().zip(other.0) {
            let both = *bits & other;
            *bits = (both << 1) | carry;
            carry = both >> 63;
        }
        self
    }

    /// The first position and all after it. Those beyond the end of the key match no word, so they do no harm.
    fn with_all_later(mut self) -> Positions {
        if let Some(first) = self.0.iter().position(|bits| *bits != 0) {
            self.0[first] = u64::MAX << self.0[first].trailing_zeros();
            self.0[first + 1..].fill(u64::MAX);
        }
        self
    }
}

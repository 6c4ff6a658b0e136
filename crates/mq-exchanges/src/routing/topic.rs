//! Finds the bindings of a topic exchange whose patterns match a key. In a pattern, `*` is one word and `#` any number.
//!
//! Bindings are sorted by their patterns, so those that begin with the same words are neighbours. That makes the map a
//! trie of words in which one search finds each child: an index that takes no memory and is never out of date.
//!
//! The search enters a node at most once, with all positions in the key that the node's words can lead to. So it never
//! backtracks, and at worst looks at each word of each pattern once.

use super::budget::{Budget, OverBudget};
use mq_broker::image::{BindingMap, BindingSet};
use std::collections::BTreeMap;
use std::ops::Bound;

/// The longest routing key. It has at most one word more than bytes.
pub(super) const KEY_BYTES_MAX: usize = 255;

/// The bindings that match any of these keys, by their patterns. `bindings` are those of one exchange.
pub(super) async fn matching<'a>(
    bindings: &'a BindingMap,
    keys: &[&str],
    budget: &mut Budget,
) -> Result<BTreeMap<&'a str, &'a BindingSet>, OverBudget> {
    let (mut matched, mut pending, mut words, mut pattern) =
        (BTreeMap::new(), Vec::new(), Vec::new(), String::new());
    let mut note =
        |pattern: &str| matched.extend(bindings.get_key_value(pattern).map(|(it, set)| (&**it, set)));
    for key in keys {
        let key = Key::new(key);
        budget.spend_on_key(key.words_count).await?;
        if key.words_count == 0 {
            note("");
        }
        // A node is the words that some patterns begin with, each with its dot.
        pending.push(("", Positions::only(0)));
        while let Some((node, positions)) = pending.pop() {
            words_to_try(bindings, node, &key, &mut words);
            budget.spend_on_key(words.len()).await?;
            for word in &words {
                let positions = key.advance(positions, word);
                if positions.is_empty() {
                    continue;
                }
                pattern.clear();
                pattern.extend([node, word]);
                // The empty pattern has no word, not an empty one.
                if positions.contains(key.words_count) && !pattern.is_empty() {
                    note(&pattern);
                }
                pattern.push('.');
                let longer = patterns_below(bindings, &pattern).next();
                pending.extend(longer.map(|longer| (&longer[..pattern.len()], positions)));
            }
        }
    }
    Ok(matched)
}

fn patterns_below<'a>(bindings: &'a BindingMap, node: &str) -> impl Iterator<Item = &'a str> {
    let from_node = bindings.range::<_, str>((Bound::Included(node), Bound::Unbounded));
    from_node.map(|(pattern, _)| &**pattern).take_while(move |pattern| pattern.starts_with(node))
}

/// Fills `words` with the words that could come next: those of the patterns or those of the key, whichever are fewer.
fn words_to_try<'a>(bindings: &'a BindingMap, node: &str, key: &Key<'a>, words: &mut Vec<&'a str>) {
    let rests = patterns_below(bindings, node).map(|pattern| &pattern[node.len()..]);
    words.clear();
    words.extend(rests.take(key.words.len()).map(|rest| rest.split_once('.').map_or(rest, |(word, _)| word)));
    if words.len() < key.words.len() {
        words.sort_unstable();
        words.dedup();
    } else {
        words.clear();
        words.extend(key.words.keys().copied());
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

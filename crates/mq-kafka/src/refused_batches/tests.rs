//! What a connection concludes from its refusals as time passes.

use super::*;

fn sent(topic: &str, partition: i32, base_sequence: i32) -> SentBatch<'_> {
    SentBatch { topic, partition, identity: ProducerIdentity { id: 7, epoch: 0, base_sequence } }
}

#[test]
fn only_the_oldest_batch_is_offered_until_it_is_stored_or_given_up() {
    let (mut refused, start) = (RefusedBatches::default(), Instant::now());
    let (first, second) = (sent("a", 0, i32::MAX), sent("a", 0, 0));
    let (half, late) = (start + RETRY_TIME_MAX / 2, start + RETRY_TIME_MAX);
    for batch in [second, first, second] {
        refused.note_refused(batch, start);
    }
    let offers = [first, second, sent("a", 1, 5), sent("b", 0, 5)].map(|batch| refused.offer(batch, start));
    assert_eq!(offers, [Some(Offer::Repeated), None, Some(Offer::First), Some(Offer::First)]);
    assert_eq!(refused.offer(second, late), Some(Offer::First));
    refused.note_refused(first, half);
    assert_eq!([first, second].map(|batch| refused.offer(batch, late)), [Some(Offer::Overdue), None]);
    refused.note_stored(first);
    assert_eq!(refused.offer(second, late), Some(Offer::First));
}

#[test]
fn a_batch_for_an_unknown_topic_id_holds_up_the_later_ones_of_any_topic() {
    let (mut refused, now) = (RefusedBatches::default(), Instant::now());
    refused.note_refused(sent("", 0, 3), now);
    assert_eq!([3, 4].map(|sequence| refused.offer(sent("a", 0, sequence), now)), [Some(Offer::First), None]);
    refused.note_stored(sent("a", 0, 3));
    assert_eq!(refused.offer(sent("b", 0, 4), now), Some(Offer::First));
}

#[test]
fn after_an_overflow_only_remembered_batches_are_offered() {
    let (mut refused, now) = (RefusedBatches::default(), Instant::now());
    (0..=1_024).for_each(|partition| refused.note_refused(sent("a", partition, 3), now));
    assert_eq!(
        [sent("a", 0, 3), sent("a", 1_024, 4)].map(|it| refused.offer(it, now)),
        [Some(Offer::Repeated), None]
    );
}

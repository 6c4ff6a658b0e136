//! What a client is told of a topic that is not in the image, and the wait for a newer image.

use super::*;
use mq_types::TopicId;
use std::task::{Context, Poll, Waker};

#[test]
fn a_topic_is_unknown_only_after_metadata_without_it_have_arrived() {
    for topic_id in [None, Some(TopicId([1; 16]))] {
        let topic = if topic_id.is_none() { "a".to_owned() } else { String::new() };
        let to = TopicPartition { topic, topic_id, partition: 0 };
        let mut image = Image::default();
        assert!(matches!(resolve(&image, &to), Err(Error::NoLeader { .. })), "it may be there all the same");
        image.revision = Index(5);
        assert!(matches!(resolve(&image, &to), Err(Error::UnknownTopic { .. })));
    }
}

#[test]
fn the_wait_for_a_newer_image_does_not_end_with_the_one_that_was_seen() {
    let images = Images::default();
    let mut waiting = std::pin::pin!(images.after(Index(5)));
    let mut image = Image::default();
    for (revision, expected) in [(5, Poll::Pending), (6, Poll::Ready(Index(6)))] {
        image.revision = Index(revision);
        images.publish(Arc::new(image.clone()));
        let polled = waiting.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        assert_eq!(polled.map(|image| image.revision), expected);
    }
}

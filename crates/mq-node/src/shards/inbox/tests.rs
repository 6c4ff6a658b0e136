//! What the inbox keeps, replaces and drops.

use super::{Inbox, StopMode};
use mq_engine::Input;
use mq_model::image::Image;
use std::sync::Arc;
use std::time::{Duration, Instant};

#[test]
fn ticks_and_images_replace_older_ones_and_other_inputs_keep_their_order() {
    let inbox = Inbox::new(1);
    inbox.push([Input::DiskRoom { available: false }]);
    inbox.tick();
    inbox.image(Arc::new(Image::default()));
    inbox.tick();
    let newest = Arc::new(Image::default());
    inbox.image(Arc::clone(&newest));
    inbox.push([Input::DiskRoom { available: true }]);
    let taken = inbox.take();
    match &taken.inputs[..] {
        [
            Input::DiskRoom { available: false },
            Input::DiskRoom { available: true },
            Input::Image(image),
            Input::Tick,
        ] => assert!(Arc::ptr_eq(image, &newest)),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_new_input_wakes_a_sleeping_shard() {
    let inbox = Arc::new(Inbox::new(1));
    let shard = std::thread::spawn({
        let inbox = Arc::clone(&inbox);
        move || (inbox.take().inputs.len(), inbox.take().stop)
    });
    inbox.tick();
    while !inbox.lock().is_asleep {
        std::thread::yield_now();
    }
    let deadline = Instant::now();
    inbox.stop(StopMode::Drain(deadline));
    assert_eq!(shard.join().expect("the shard ends"), (1, Some(StopMode::Drain(deadline))));
}

#[test]
fn only_offered_inputs_are_dropped_when_many_inputs_wait() {
    let inbox = Inbox::new(1);
    for _ in 0..super::OFFER_WAITING_INPUTS_MAX + 10 {
        inbox.offer(Input::Stop);
    }
    inbox.push([Input::Tick]);
    assert_eq!(inbox.take().inputs.len(), super::OFFER_WAITING_INPUTS_MAX + 1);
}

#[test]
fn a_closed_inbox_keeps_nothing_and_stops_its_shard() {
    let inbox = Inbox::new(1);
    let kept = Arc::new(Image::default());
    inbox.image(Arc::clone(&kept));
    inbox.close();
    inbox.image(Arc::clone(&kept));
    assert_eq!(Arc::strong_count(&kept), 1);
    assert_eq!(inbox.take().stop, Some(StopMode::Now));
}

#[test]
fn closing_the_inbox_wakes_a_sleeping_shard() {
    let inbox = Arc::new(Inbox::new(1));
    let (woken, stop) = std::sync::mpsc::sync_channel(1);
    std::thread::spawn({
        let inbox = Arc::clone(&inbox);
        move || woken.send(inbox.take().stop)
    });
    let (begun, long) = (Instant::now(), Duration::from_secs(60));
    while !inbox.lock().is_asleep {
        assert!(begun.elapsed() < long, "the shard falls asleep");
        std::thread::yield_now();
    }
    inbox.close();
    assert_eq!(stop.recv_timeout(long), Ok(Some(StopMode::Now)));
}

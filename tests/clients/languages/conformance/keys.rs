//! Calls with an idempotency key that are concurrent, and may therefore share a request.

use crate::remote::{Remote, Thread};
use crate::scene::Scene;
use mq_tests::process::pause;
use std::collections::BTreeMap;

/// A driver's reply to `once`.
#[derive(Debug)]
struct Stored {
    /// The partition and the offset.
    place: (usize, usize),
    is_repeat: bool,
}

#[track_caller]
fn stored(reply: &str) -> Stored {
    let parse = || {
        let [partition, offset, is_repeat] = Vec::from_iter(reply.split(' '))[..] else { return None };
        let place = (partition.parse().ok()?, offset.parse().ok()?);
        Some(Stored { place, is_repeat: is_repeat.parse().ok()? })
    };
    parse().unwrap_or_else(|| panic!("the reply to `once` is {reply:?}"))
}

/// Each call is stored once and gets its own offset, also beside its repeat and beside calls that are refused. A repeat is the
/// same call although its delay is computed anew.
pub(crate) fn concurrent_calls(scene: &mut Scene) {
    const PARTITION_COUNT: i32 = 3;
    const CALLERS_COUNT: usize = 12;
    const ROUNDS_COUNT: usize = 6;
    /// The keys of a round are its first number plus these. Some are repeated within the round, and some in the next one.
    const KEYS: [usize; CALLERS_COUNT] = [0, 1, 2, 3, 4, 5, 6, 7, 0, 3, 8, 9];
    const NEW_KEYS_COUNT: usize = 8;

    scene.create_topic(PARTITION_COUNT);
    let mut remote = Remote::start(scene);
    let mut callers = Vec::from_iter((0..CALLERS_COUNT).map(|_| remote.start_caller()));

    let mut replies = BTreeMap::<usize, Vec<Stored>>::new();
    for round in 0..ROUNDS_COUNT {
        let numbers = KEYS.map(|key| round * NEW_KEYS_COUNT + key);
        for (caller, number) in callers.iter_mut().zip(numbers) {
            caller.begin(&format!("once keys key-{number} {number} 0"));
        }
        remote.main.assert_replies("once keys-missing key-0 0 0", "failed UNKNOWN_TOPIC");
        for (caller, number) in callers.iter_mut().zip(numbers) {
            replies.entry(number).or_default().push(stored(&caller.reply()));
        }
    }

    let logs = Vec::from_iter((0..PARTITION_COUNT).map(|partition| scene.numbers(partition)));
    assert_eq!(logs.concat().len(), replies.len(), "{logs:?}");
    for (number, replies) in &replies {
        let is_right = |reply: &Stored| logs[reply.place.0].get(reply.place.1) == Some(number);
        assert!(replies.iter().all(is_right), "{number}: {replies:?} for {logs:?}");
        // The library's own retry can make the first call a repeat too.
        assert!(replies.iter().filter(|reply| !reply.is_repeat).count() <= 1, "{number}: {replies:?}");
    }

    let first = stored(&remote.main.ask("once keys reminder pay 3600000"));
    pause(); // due times are whole milliseconds
    let repeat = stored(&remote.main.ask("once keys reminder pay 3600000"));
    assert!(repeat.is_repeat && repeat.place == first.place, "{first:?}, then {repeat:?}");
    let (partition, offset) = first.place;
    let headers = &scene.records(partition as i32)[offset].headers;
    assert!(headers.iter().any(|header| header.key == "mq-deliver-at"), "{headers:?}");
}

/// Keyed calls to a topic whose only partition is unavailable.
pub(super) struct StalledCalls {
    /// Each caller with its step.
    callers: Vec<(Thread, String)>,
}

impl StalledCalls {
    pub(super) const COUNT: usize = 4;

    /// Begins the calls. Sends and keyed calls to the healthy topic must succeed between them.
    pub(super) fn begin(remote: &mut Remote, unavailable: &str, healthy: &str) -> StalledCalls {
        let mut callers = Vec::new();
        for number in 0..Self::COUNT {
            let mut caller = remote.start_caller();
            let step = format!("once {unavailable} stalled-{number} {number} 0");
            caller.begin(&step);
            callers.push((caller, step));

            stored(&remote.main.ask(&format!("once {healthy} healthy-{number} {number} 0")));
            remote.main.run(&format!("send {healthy} {number} wait"));
        }
        StalledCalls { callers }
    }

    /// Waits for the calls when the partition is back. A call that has timed out on a slow machine is repeated.
    pub(super) fn finish(self) {
        let mut timed_out_count = 0;
        for (mut caller, step) in self.callers {
            if caller.reply().starts_with("failed") {
                timed_out_count += 1;
                stored(&caller.ask(&step));
            }
        }
        // If the healthy calls had waited for these, each of these would have failed before the next one began.
        assert!(timed_out_count < Self::COUNT, "all calls to the unavailable partition have failed");
    }
}

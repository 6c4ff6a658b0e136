//! The window against a client in virtual time, with a backlog that never ends.

use super::*;

const RECORD_BYTES: i64 = 100;

struct Client {
    window: Window,
    credit_bytes: i64,
    /// The number of records in each response that is not processed.
    sent: VecDeque<u32>,
    now: Instant,
}

impl Client {
    fn new() -> Client {
        Client {
            window: Window::new(false, None),
            credit_bytes: Window::FIRST_BYTES,
            sent: VecDeque::new(),
            now: Instant::now(),
        }
    }

    /// Processes one response. Returns its number of records, and how many the client had before it in all.
    fn step(&mut self, per_batch: Duration, per_record: Duration) -> (u32, u32) {
        while self.credit_bytes > 0 {
            let count = match self.window.read_limit() {
                ReadLimit::Bytes(bytes) => (bytes as i64 / RECORD_BYTES).max(1),
                ReadLimit::Records { count, .. } => (count as i64).min((1 << 20) / RECORD_BYTES),
            };
            self.credit_bytes -= count * RECORD_BYTES;
            self.window.sent(count * RECORD_BYTES, count as usize, self.now);
            self.sent.push_back(count as u32);
        }

        let ahead_count = self.sent.iter().sum();
        let count = self.sent.pop_front().expect("the client always has a response");
        self.now += per_batch + per_record * count;
        self.window.processed(self.now);
        self.credit_bytes += self.window.take_credit();
        (count, ahead_count)
    }

    /// The most work that the client has before it, once the responses of an earlier phase are processed.
    fn work_ahead(&mut self, per_record: Duration) -> Duration {
        let counts = Vec::from_iter((0..200).map(|_| self.step(Duration::ZERO, per_record).1));
        per_record * *counts[20..].iter().max().expect("there are responses")
    }
}

/// A phase is the time per record.
fn work_ahead<const N: usize>(phases: [Duration; N]) -> [Duration; N] {
    let mut client = Client::new();
    phases.map(|per_record| client.work_ahead(per_record))
}

#[test]
fn batches_grow_while_the_cost_is_per_batch_and_shrink_when_it_is_per_record() {
    for per_batch in [20, 130, 240, 300, 1_000, 4_000].map(Duration::from_millis) {
        let mut client = Client::new();
        let responses_count = (10_000 / per_batch.as_millis()).max(30);
        let total: u32 =
            (0..responses_count).map(|_| client.step(per_batch, Duration::from_micros(10)).0).sum();
        assert!(total >= 5_000, "{total} records with {per_batch:?} for each batch");

        let ahead = client.work_ahead(Duration::from_millis(50));
        assert!(ahead <= 3 * per_batch.max(WORK_AHEAD), "{ahead:?} after {per_batch:?} for each batch");
    }
}

#[test]
fn a_cost_per_record_gets_only_a_rare_trial_of_two_records() {
    let mut client = Client::new();
    let counts = Vec::from_iter((0..100).map(|_| client.step(Duration::ZERO, Duration::from_secs(2)).0));
    assert_eq!((counts.iter().max(), counts.iter().sum::<u32>()), (Some(&2), 106));
}

#[test]
fn a_client_has_about_a_second_of_work_before_it_whatever_its_speed() {
    let phases = [2_000, 100, 50_000, 1_000].map(Duration::from_micros);
    for ahead in work_ahead(phases) {
        assert!((0.9..1.5).contains(&ahead.as_secs_f64()), "{ahead:?}");
    }
}

#[test]
fn a_slow_client_gets_one_record_at_a_time() {
    let per_record = Duration::from_secs(10);
    assert_eq!(work_ahead([per_record]), [per_record]);
}

#[test]
fn the_window_of_a_fast_client_is_bounded() {
    let [ahead] = work_ahead([Duration::from_nanos(1)]);
    let ahead_bytes = ahead.as_nanos() as i64 * RECORD_BYTES;
    assert!((BYTES_MAX..2 * BYTES_MAX).contains(&ahead_bytes), "{ahead_bytes}");
}

//! Tests of how calls share requests.

use super::*;
use futures::future::join_all;
use tokio::sync::Semaphore;

/// Answers each call with all calls of its request, and takes a permit for each request.
struct Echo(Semaphore);

impl Carrier for Echo {
    type Lane = char;
    type Call = usize;
    type Outcome = Vec<usize>;

    fn size(call: &usize) -> usize {
        *call
    }

    fn size_max(_: &usize) -> usize {
        10
    }

    async fn carry(&self, _: &char, calls: Vec<usize>) -> Vec<Vec<usize>> {
        self.0.acquire().await.unwrap().forget();
        vec![calls.clone(); calls.len()]
    }
}

async fn requests(outcomes: impl IntoIterator<Item = oneshot::Receiver<Vec<usize>>>) -> Vec<Vec<usize>> {
    let mut requests = Vec::from_iter(join_all(outcomes).await.into_iter().map(Result::unwrap));
    requests.dedup();
    requests
}

#[tokio::test]
async fn calls_that_arrive_during_a_request_share_the_next_ones_up_to_their_size() {
    let lanes = Lanes::new(Echo(Semaphore::new(0)));
    let first = lanes.submit('a', 1);
    tokio::task::yield_now().await;

    let later = [2, 3, 5, 4, 11, 6].map(|call| lanes.submit('a', call));
    let other = lanes.submit('b', 7);
    lanes.carrier.0.add_permits(100);
    let expected = [vec![1], vec![2, 3, 5], vec![4], vec![11], vec![6], vec![7]];
    assert_eq!(requests([first].into_iter().chain(later).chain([other])).await, expected);
    assert!(lanes.busy.lock().is_empty());
}

#[tokio::test]
async fn a_call_whose_client_has_gone_is_not_sent() {
    let lanes = Lanes::new(Echo(Semaphore::new(100)));
    let [first, gone, last] = [1, 2, 3].map(|call| lanes.submit('a', call));
    drop(gone);
    assert_eq!(requests([first, last]).await, [[1, 3]]);
}

#[test]
fn a_lane_outlives_the_runtime_of_its_task() {
    let runtime = || tokio::runtime::Builder::new_current_thread().build().unwrap();
    let lanes = Lanes::new(Echo(Semaphore::new(0)));
    let [mut abandoned] = runtime().block_on(async { [lanes.submit('a', 1)] });
    assert_eq!(abandoned.try_recv(), Err(oneshot::error::TryRecvError::Closed));

    lanes.carrier.0.add_permits(1);
    assert_eq!(runtime().block_on(async { lanes.submit('a', 2).await }), Ok(vec![2]));
}

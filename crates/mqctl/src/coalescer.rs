//! Merges concurrent questions into few requests.
//!
//! The mirror copies each partition independently, so that none can hold up another. Sending a request for each of 10,000
//! partitions would be slow, so the questions that arrive during one request share the next.

use std::{
    cell::RefCell,
    collections::{BTreeMap, VecDeque},
    rc::Rc,
};

use tokio::sync::{Mutex, oneshot};

/// A commit of this many offsets, each with 4 KiB of metadata, is within mq's limit of 2 MiB.
const QUESTIONS_MAX_COUNT: usize = 400;

/// Merges the questions that have the same key, such as a broker's address. Different keys do not wait for each other.
pub(crate) struct Coalescer<K, Q, A> {
    lanes: RefCell<BTreeMap<K, Rc<Lane<Q, A>>>>,
}

struct Lane<Q, A> {
    waiting: RefCell<VecDeque<(Q, oneshot::Sender<A>)>>,
    /// Held by the caller that sends the current request.
    turn: Mutex<()>,
}

impl<K, Q, A> Default for Coalescer<K, Q, A> {
    fn default() -> Self {
        Coalescer { lanes: RefCell::default() }
    }
}

impl<K: Ord, Q: Clone, A> Coalescer<K, Q, A> {
    /// Returns the answer from a request that began after this call. `send` answers each of its questions, in order.
    ///
    /// If the caller that sends a request is dropped, the other questions are sent again, so they must be repeatable.
    pub(crate) async fn ask(&self, key: K, question: Q, send: impl AsyncFn(Vec<Q>) -> Vec<A>) -> A {
        let new_lane = || Rc::new(Lane { waiting: RefCell::default(), turn: Mutex::default() });
        let lane = Rc::clone(self.lanes.borrow_mut().entry(key).or_insert_with(new_lane));

        let mut answer = lane.add(question.clone());
        loop {
            tokio::select! {
                biased;
                answered = &mut answer => match answered {
                    Ok(answered) => return answered,
                    Err(_) => answer = lane.add(question.clone()),
                },
                _turn = lane.turn.lock() => {
                    let (questions, callers) = lane.take();
                    // Boxed, so that the many callers that only wait stay small.
                    let answers = Box::pin(send(questions)).await;
                    assert_eq!(answers.len(), callers.len(), "each question has an answer");
                    callers.into_iter().zip(answers).for_each(|(caller, answer)| drop(caller.send(answer)));
                }
            }
        }
    }
}

impl<Q, A> Lane<Q, A> {
    fn add(&self, question: Q) -> oneshot::Receiver<A> {
        let (caller, answer) = oneshot::channel();
        self.waiting.borrow_mut().push_back((question, caller));
        answer
    }

    /// The oldest questions whose callers still wait.
    fn take(&self) -> (Vec<Q>, Vec<oneshot::Sender<A>>) {
        let mut waiting = self.waiting.borrow_mut();
        let oldest_first = std::iter::from_fn(|| waiting.pop_front());
        oldest_first.filter(|(_, caller)| !caller.is_closed()).take(QUESTIONS_MAX_COUNT).unzip()
    }
}

#[cfg(test)]
mod tests {
    use futures::future::{join_all, poll_immediate};

    use super::*;

    async fn echo(questions: Vec<usize>) -> Vec<(usize, usize)> {
        tokio::task::yield_now().await;
        questions.iter().map(|question| (*question, questions.len())).collect()
    }

    #[tokio::test]
    async fn questions_with_one_key_share_the_next_request() {
        let coalescer = Coalescer::default();
        let answers = join_all((0..5).map(|question| coalescer.ask(question == 4, question, echo))).await;
        assert_eq!(answers, [(0, 1), (1, 3), (2, 3), (3, 3), (4, 1)]);
    }

    #[tokio::test]
    async fn a_question_outlives_the_caller_that_was_sending_it() {
        let coalescer = Coalescer::default();
        let mut asks = [0, 1, 2].map(|question| Box::pin(coalescer.ask((), question, echo)));
        for ask in &mut asks {
            assert_eq!(poll_immediate(ask).await, None);
        }

        let [first, mut sending, carried] = asks;
        first.await;
        assert_eq!(poll_immediate(&mut sending).await, None);
        drop(sending);
        assert_eq!(carried.await, (2, 1));
    }
}

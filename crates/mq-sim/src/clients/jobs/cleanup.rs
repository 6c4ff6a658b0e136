//! A slow group that reads the topic of the jobs, and the broker's task that asks the coordinators before a cleanup.
//!
//! The group checks rule Q26: cleanup deletes no record at or above its committed offset.

use super::{JobCall, Jobs, TOPIC_ID};
use crate::client_api::{ClientRequest, ClientResponse};
use crate::clients::{ClientIo, Clients, Purpose};
use crate::sometimes;
use mq_model::api;
use mq_model::groups::{Commit, LowestPositions, PartitionOffset, Reply, Request, TopicPartition};
use mq_types::{Offset, PartitionId, QuorumId};
use std::collections::BTreeSet;

const GROUP: &str = "auditors";

#[derive(Default)]
pub(super) struct Cleanup {
    /// Whether a coordinator has confirmed an offset. No job is produced before that.
    pub(super) has_committed: bool,
    /// The highest offset that the group has tried to commit.
    sent_offset: u64,
    inquiry: Option<Inquiry>,
    inquiries_count: u64,
}

/// The question to all coordinators that precedes one cleanup.
struct Inquiry {
    number: u64,
    settled_until: Offset,
    unanswered: BTreeSet<QuorumId>,
    unread_from: Option<Offset>,
}

#[derive(Debug)]
pub(in crate::clients) enum CleanupCall {
    Commit,
    Bounds,
    Positions { inquiry: u64, coordinator: QuorumId },
}

impl Clients {
    pub(super) fn run_cleanup(&mut self, io: &mut ClientIo<'_>) {
        let image = &self.groups.image;
        let all = self.jobs.as_mut().expect("this run has queues");
        let Some(own_coordinator) = image.coordinator_of(GROUP) else { return };
        let mut calls = Vec::new();

        let quorum = all.quorum();
        if all.cleanup.inquiry.is_none()
            && let Some(settled_until) = io.context.waiting_cleanups.remove(&quorum)
        {
            all.cleanup.inquiries_count += 1;
            let number = all.cleanup.inquiries_count;
            let unanswered = image.coordinators().collect();
            all.cleanup.inquiry = Some(Inquiry { number, settled_until, unanswered, unread_from: None });
        }
        if let Some(inquiry) = &all.cleanup.inquiry {
            for &coordinator in &inquiry.unanswered {
                let request =
                    Request::LowestPositions(LowestPositions { topic_ids: vec![TOPIC_ID.0.to_vec()] });
                calls.push((
                    coordinator,
                    CleanupCall::Positions { inquiry: inquiry.number, coordinator },
                    request,
                ));
            }
        }

        if self.config.has_group_on_jobs() && !self.is_draining {
            if !all.cleanup.has_committed || all.random.one_in(40) {
                calls.push((own_coordinator, CleanupCall::Commit, all.next_commit()));
            }
            if all.random.one_in(5) {
                all.outbox.push((JobCall::Cleanup(CleanupCall::Bounds), ClientRequest::Latest { quorum }));
            }
        }

        for (quorum, call, request) in calls {
            let drawn = self.random_broker();
            let broker = self.guess_leader(quorum, drawn);
            let request = ClientRequest::Group { quorum, request: Box::new(request) };
            self.send_request(broker, request, Purpose::Job(JobCall::Cleanup(call)), io);
        }
    }
}

impl Jobs {
    fn next_commit(&mut self) -> Request {
        let offset = self.random.between(self.cleanup.sent_offset..=self.end.max(self.cleanup.sent_offset));
        self.cleanup.sent_offset = offset;

        let partition = TopicPartition::new(TOPIC_ID, PartitionId(0));
        let offsets = vec![PartitionOffset { partition, offset, ..PartitionOffset::default() }];
        Request::Commit(Commit { group: GROUP.to_owned(), offsets, ..Commit::default() })
    }

    pub(super) fn cleanup_answered(
        &mut self,
        call: CleanupCall,
        answer: Option<ClientResponse>,
    ) -> Result<(), String> {
        let Some(ClientResponse::Engine(Ok(reply))) = answer else { return Ok(()) };
        match (call, reply) {
            (CleanupCall::Commit, _) => self.cleanup.has_committed = true,
            (CleanupCall::Bounds, api::Reply::ReadIndex { log_start, .. }) => {
                let sent_offset = self.cleanup.sent_offset;
                if log_start.0 > sent_offset.max(self.operator.deleted_below) {
                    return Err(format!(
                        "Q26: the log starts at {log_start}, but a group is at {sent_offset} at most"
                    ));
                }
            }
            (
                CleanupCall::Positions { inquiry, coordinator },
                api::Reply::Group(Reply::Positions(positions)),
            ) => {
                let lowest = positions.offsets.iter().map(|position| Offset(position.offset)).min();
                self.coordinator_answered(inquiry, coordinator, lowest);
            }
            (call, reply) => panic!("{reply:?} is no reply to {call:?}"),
        }
        Ok(())
    }

    fn coordinator_answered(&mut self, number: u64, coordinator: QuorumId, lowest: Option<Offset>) {
        let Some(inquiry) = self.cleanup.inquiry.as_mut().filter(|inquiry| inquiry.number == number) else {
            return;
        };
        inquiry.unanswered.remove(&coordinator);
        inquiry.unread_from = inquiry.unread_from.into_iter().chain(lowest).min();

        let Some(inquiry) = self.cleanup.inquiry.take_if(|inquiry| inquiry.unanswered.is_empty()) else {
            return;
        };
        let Inquiry { settled_until, unread_from, .. } = inquiry;
        if unread_from.is_some_and(|unread_from| unread_from < settled_until) {
            sometimes!("cleanup waited for a group");
        }
        let request = ClientRequest::CleanUp { quorum: self.quorum(), settled_until, unread_from };
        self.outbox.push((JobCall::Ignored, request));
    }
}

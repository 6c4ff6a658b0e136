//! The unary calls for consumer groups: they show groups, and read and change their offsets and members.

use mq_proto::v1::{self, CommittedOffset, OffsetChange};

use crate::{admin::PAGE_SIZE, client::Client, error::ClientError};

impl Client {
    /// Lists groups by name. The page fields of `request` are ignored.
    pub async fn list_groups(
        &self,
        request: v1::ListGroupsRequest,
    ) -> Result<Vec<v1::GroupSummary>, ClientError> {
        let page = |page_token| v1::ListGroupsRequest { page_size: PAGE_SIZE, page_token, ..request.clone() };
        let split = |page: v1::ListGroupsResponse| (page.groups, page.next_page_token);
        let endless = "a list of groups that never ends";
        self.all_pages(endless, usize::MAX, page, rpc!(group.list_groups), split).await
    }

    /// Describes a group with its members, its committed offsets and its lag.
    pub async fn describe_group(&self, group: &str) -> Result<v1::DescribeGroupResponse, ClientError> {
        let request = v1::DescribeGroupRequest { group: group.to_owned() };
        self.query(request, rpc!(group.describe_group)).await
    }

    /// Commits all offsets or none, for programs that choose their partitions themselves.
    pub async fn commit_offsets(&self, request: v1::CommitOffsetsRequest) -> Result<(), ClientError> {
        self.command(request, rpc!(group.commit_offsets)).await.map(drop)
    }

    /// Returns committed offsets. Partitions without one are left out.
    pub async fn fetch_offsets(
        &self,
        request: v1::FetchOffsetsRequest,
    ) -> Result<Vec<CommittedOffset>, ClientError> {
        Ok(self.query(request, rpc!(group.fetch_offsets)).await?.offsets)
    }

    /// Sets committed offsets of a group without members, all or none.
    pub async fn seek_group(&self, request: v1::SeekGroupRequest) -> Result<Vec<OffsetChange>, ClientError> {
        Ok(self.command(request, rpc!(group.seek_group)).await?.changes)
    }

    /// Takes back the last seek of a group without members. A second call takes back the first.
    pub async fn undo_seek(&self, request: v1::UndoSeekRequest) -> Result<Vec<OffsetChange>, ClientError> {
        Ok(self.command(request, rpc!(group.undo_seek)).await?.changes)
    }

    /// Lists the last `count_max` commits and seeks, the newest first. The page fields of `request` are ignored.
    pub async fn list_group_history(
        &self,
        request: v1::ListGroupHistoryRequest,
        count_max: usize,
    ) -> Result<Vec<OffsetChange>, ClientError> {
        let page =
            |page_token| v1::ListGroupHistoryRequest { page_size: PAGE_SIZE, page_token, ..request.clone() };
        let split = |page: v1::ListGroupHistoryResponse| (page.changes, page.next_page_token);
        let endless = "a history that never ends";
        self.all_pages(endless, count_max, page, rpc!(group.list_group_history), split).await
    }

    /// Removes a member from its group at once, and returns the member as it was.
    pub async fn remove_member(
        &self,
        request: v1::RemoveMemberRequest,
    ) -> Result<v1::GroupMember, ClientError> {
        let response = self.command(request, rpc!(group.remove_member)).await?;
        response.member.ok_or_else(|| self.unexpected("RemoveMember without its member"))
    }

    /// Deletes a group without members, and returns the offsets that it had.
    pub async fn delete_group(
        &self,
        request: v1::DeleteGroupRequest,
    ) -> Result<Vec<CommittedOffset>, ClientError> {
        Ok(self.command(request, rpc!(group.delete_group)).await?.offsets)
    }
}

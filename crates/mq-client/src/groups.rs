//! The unary calls for consumer groups: they show groups, and read and change their offsets and members.

use mq_proto::v1::{self, CommittedOffset, OffsetChange};

use crate::{admin::PAGE_SIZE, client::Client, error::ClientError};

impl Client {
    /// Lists groups by name. The page fields of `request` are ignored.
    pub async fn list_groups(
        &self,
        request: v1::ListGroupsRequest,
    ) -> Result<Vec<v1::GroupSummary>, ClientError> {
        self.all_pages("a list of groups without an end", usize::MAX, |page_token| {
            let page = v1::ListGroupsRequest { page_size: PAGE_SIZE, page_token, ..request.clone() };
            async move {
                let response = self.query(page, |c, r| async move { c.group().list_groups(r).await }).await?;
                Ok((response.groups, response.next_page_token))
            }
        })
        .await
    }

    /// Describes a group with its members, its committed offsets and its lag.
    pub async fn describe_group(&self, group: &str) -> Result<v1::DescribeGroupResponse, ClientError> {
        let request = v1::DescribeGroupRequest { group: group.to_owned() };
        self.query(request, |c, r| async move { c.group().describe_group(r).await }).await
    }

    /// Commits all offsets or none, for programs that choose their partitions themselves.
    pub async fn commit_offsets(&self, request: v1::CommitOffsetsRequest) -> Result<(), ClientError> {
        self.call(request, |c, r| async move { c.group().commit_offsets(r).await }).await?;
        Ok(())
    }

    /// Returns committed offsets. Partitions without one are left out.
    pub async fn fetch_offsets(
        &self,
        request: v1::FetchOffsetsRequest,
    ) -> Result<Vec<CommittedOffset>, ClientError> {
        let response = self.query(request, |c, r| async move { c.group().fetch_offsets(r).await }).await?;
        Ok(response.offsets)
    }

    /// Sets committed offsets of a group without members, all or none.
    pub async fn seek_group(&self, request: v1::SeekGroupRequest) -> Result<Vec<OffsetChange>, ClientError> {
        let response = self.call(request, |c, r| async move { c.group().seek_group(r).await }).await?;
        Ok(response.changes)
    }

    /// Takes back the last seek of a group without members. A second call takes back the first.
    pub async fn undo_seek(&self, request: v1::UndoSeekRequest) -> Result<Vec<OffsetChange>, ClientError> {
        let response = self.call(request, |c, r| async move { c.group().undo_seek(r).await }).await?;
        Ok(response.changes)
    }

    /// Lists the last `count_max` commits and seeks, the newest first. The page fields of `request` are ignored.
    pub async fn list_group_history(
        &self,
        request: v1::ListGroupHistoryRequest,
        count_max: usize,
    ) -> Result<Vec<OffsetChange>, ClientError> {
        self.all_pages("a history without an end", count_max, |page_token| {
            let page = v1::ListGroupHistoryRequest { page_size: PAGE_SIZE, page_token, ..request.clone() };
            async move {
                let response =
                    self.query(page, |c, r| async move { c.group().list_group_history(r).await }).await?;
                Ok((response.changes, response.next_page_token))
            }
        })
        .await
    }

    /// Removes a member from its group at once, and returns the member as it was.
    pub async fn remove_member(
        &self,
        request: v1::RemoveMemberRequest,
    ) -> Result<v1::GroupMember, ClientError> {
        let response = self.call(request, |c, r| async move { c.group().remove_member(r).await }).await?;
        response.member.ok_or_else(|| self.unexpected("RemoveMember without its member"))
    }

    /// Deletes a group without members, and returns the offsets that it had.
    pub async fn delete_group(
        &self,
        request: v1::DeleteGroupRequest,
    ) -> Result<Vec<CommittedOffset>, ClientError> {
        let response = self.call(request, |c, r| async move { c.group().delete_group(r).await }).await?;
        Ok(response.offsets)
    }
}

//! The calls about access: who this client is, and users, roles, rules and quotas. Most need an administrator.

use mq_proto::v1;

use crate::{client::Client, error::ClientError};

impl Client {
    /// Says who this client is to a broker, and whether that broker enforces rules.
    pub async fn describe_session(&self) -> Result<v1::DescribeSessionResponse, ClientError> {
        self.query(v1::DescribeSessionRequest {}, |c, r| async move { c.access().describe_session(r).await })
            .await
    }

    /// Returns all users, roles, rules and quotas.
    pub async fn describe_access(&self) -> Result<v1::DescribeAccessResponse, ClientError> {
        self.query(v1::DescribeAccessRequest {}, |c, r| async move { c.access().describe_access(r).await })
            .await
    }

    /// Says whether a user may do something, and which rule decides it.
    pub async fn explain_access(
        &self,
        request: v1::ExplainAccessRequest,
    ) -> Result<v1::ExplainAccessResponse, ClientError> {
        self.query(request, |c, r| async move { c.access().explain_access(r).await }).await
    }

    /// Opens the cluster, or lets it observe or enforce its rules.
    pub async fn set_mode(&self, request: v1::SetModeRequest) -> Result<(), ClientError> {
        self.call(request, |c, r| async move { c.access().set_mode(r).await }).await.map(drop)
    }

    /// Creates a user.
    pub async fn create_user(&self, request: v1::CreateUserRequest) -> Result<(), ClientError> {
        self.call(request, |c, r| async move { c.access().create_user(r).await }).await.map(drop)
    }

    /// Changes a user's password or roles.
    pub async fn alter_user(&self, request: v1::AlterUserRequest) -> Result<(), ClientError> {
        self.call(request, |c, r| async move { c.access().alter_user(r).await }).await.map(drop)
    }

    /// Deletes a user with its rules.
    pub async fn delete_user(&self, request: v1::DeleteUserRequest) -> Result<(), ClientError> {
        self.call(request, |c, r| async move { c.access().delete_user(r).await }).await.map(drop)
    }

    /// Creates a role.
    pub async fn create_role(&self, request: v1::CreateRoleRequest) -> Result<(), ClientError> {
        self.call(request, |c, r| async move { c.access().create_role(r).await }).await.map(drop)
    }

    /// Deletes a role that no user has, with its rules.
    pub async fn delete_role(&self, request: v1::DeleteRoleRequest) -> Result<(), ClientError> {
        self.call(request, |c, r| async move { c.access().delete_role(r).await }).await.map(drop)
    }

    /// Adds all rules or none.
    pub async fn add_rules(&self, request: v1::AddRulesRequest) -> Result<(), ClientError> {
        self.call(request, |c, r| async move { c.access().add_rules(r).await }).await.map(drop)
    }

    /// Removes all rules or none.
    pub async fn remove_rules(&self, request: v1::RemoveRulesRequest) -> Result<(), ClientError> {
        self.call(request, |c, r| async move { c.access().remove_rules(r).await }).await.map(drop)
    }

    /// Sets or removes a quota.
    pub async fn set_quota(&self, request: v1::SetQuotaRequest) -> Result<(), ClientError> {
        self.call(request, |c, r| async move { c.access().set_quota(r).await }).await.map(drop)
    }
}

//! The calls about access: who this client is, and users, roles, rules and quotas. Most need an administrator.

use mq_proto::v1;

use crate::{client::Client, error::ClientError};

impl Client {
    /// Says who this client is to a broker, and whether that broker enforces rules.
    pub async fn describe_session(&self) -> Result<v1::DescribeSessionResponse, ClientError> {
        self.query(v1::DescribeSessionRequest {}, rpc!(access.describe_session)).await
    }

    /// Returns all users, roles, rules and quotas.
    pub async fn describe_access(&self) -> Result<v1::DescribeAccessResponse, ClientError> {
        self.query(v1::DescribeAccessRequest {}, rpc!(access.describe_access)).await
    }

    /// Says whether a user may do something, and which rule decides it.
    pub async fn explain_access(
        &self,
        request: v1::ExplainAccessRequest,
    ) -> Result<v1::ExplainAccessResponse, ClientError> {
        self.query(request, rpc!(access.explain_access)).await
    }

    /// Opens the cluster, or lets it observe or enforce its rules.
    pub async fn set_mode(&self, request: v1::SetModeRequest) -> Result<(), ClientError> {
        self.command(request, rpc!(access.set_mode)).await.map(drop)
    }

    /// Creates a user.
    pub async fn create_user(&self, request: v1::CreateUserRequest) -> Result<(), ClientError> {
        self.command(request, rpc!(access.create_user)).await.map(drop)
    }

    /// Changes a user's password or roles.
    pub async fn alter_user(&self, request: v1::AlterUserRequest) -> Result<(), ClientError> {
        self.command(request, rpc!(access.alter_user)).await.map(drop)
    }

    /// Deletes a user with its rules.
    pub async fn delete_user(&self, request: v1::DeleteUserRequest) -> Result<(), ClientError> {
        self.command(request, rpc!(access.delete_user)).await.map(drop)
    }

    /// Gives a user an access key.
    pub async fn create_access_key(
        &self,
        request: v1::CreateAccessKeyRequest,
    ) -> Result<v1::CreateAccessKeyResponse, ClientError> {
        self.command(request, rpc!(access.create_access_key)).await
    }

    /// Returns access keys, without their secrets.
    pub async fn list_access_keys(
        &self,
        request: v1::ListAccessKeysRequest,
    ) -> Result<Vec<v1::AccessKey>, ClientError> {
        Ok(self.query(request, rpc!(access.list_access_keys)).await?.keys)
    }

    /// Deletes an access key.
    pub async fn delete_access_key(&self, request: v1::DeleteAccessKeyRequest) -> Result<(), ClientError> {
        self.command(request, rpc!(access.delete_access_key)).await.map(drop)
    }

    /// Creates a role.
    pub async fn create_role(&self, request: v1::CreateRoleRequest) -> Result<(), ClientError> {
        self.command(request, rpc!(access.create_role)).await.map(drop)
    }

    /// Deletes a role that no user has, with its rules.
    pub async fn delete_role(&self, request: v1::DeleteRoleRequest) -> Result<(), ClientError> {
        self.command(request, rpc!(access.delete_role)).await.map(drop)
    }

    /// Adds all rules or none.
    pub async fn add_rules(&self, request: v1::AddRulesRequest) -> Result<(), ClientError> {
        self.command(request, rpc!(access.add_rules)).await.map(drop)
    }

    /// Removes all rules or none.
    pub async fn remove_rules(&self, request: v1::RemoveRulesRequest) -> Result<(), ClientError> {
        self.command(request, rpc!(access.remove_rules)).await.map(drop)
    }

    /// Adds the ACLs of a Kafka cluster as rules with Kafka's semantics, and says which were skipped.
    pub async fn import_kafka_acls(
        &self,
        request: v1::ImportKafkaAclsRequest,
    ) -> Result<v1::ImportKafkaAclsResponse, ClientError> {
        self.command(request, rpc!(access.import_kafka_acls)).await
    }

    /// Sets or removes a quota.
    pub async fn set_quota(&self, request: v1::SetQuotaRequest) -> Result<(), ClientError> {
        self.command(request, rpc!(access.set_quota)).await.map(drop)
    }
}

//! AccessService: users, roles, rules and quotas.

mod messages;

use crate::status::{invalid, rejection_status, status};
use crate::transport::calls::Call;
use mq_broker::BrokerSession;
use mq_broker::access::{self, AlterUser, Change, CreateUser, Mode, PasswordKeys, Rules, SetQuota};
use mq_broker::api::Error;
use mq_proto::v1;
use mq_proto::v1::access_service_server::AccessService;
use tonic::{Request, Response, Status};

/// Serves AccessService.
pub(crate) struct Access;

#[tonic::async_trait]
impl AccessService for Access {
    async fn describe_session(
        &self,
        request: Request<v1::DescribeSessionRequest>,
    ) -> Result<Response<v1::DescribeSessionResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let (session, authority) = (broker.session(), broker.authority());
        Ok(Response::new(v1::DescribeSessionResponse {
            user: session.method().map(|_| session.user()).unwrap_or_default().to_owned(),
            method: session.method().unwrap_or_default().to_owned(),
            roles: authority.roles(session),
            login_error: session.login_error().unwrap_or_default().to_owned(),
            mode: messages::mode_message(broker.access().cluster_mode()).into(),
            enforced: authority.mode() == Mode::Enforce,
        }))
    }

    async fn describe_access(
        &self,
        request: Request<v1::DescribeAccessRequest>,
    ) -> Result<Response<v1::DescribeAccessResponse>, Status> {
        let Call { broker, budget } = Call::of(request.extensions());
        let access = broker.access().all().map_err(|error| status(&error))?;
        let response = messages::describe(&access);
        let bytes = prost::Message::encoded_len(&response);
        let permit =
            budget.acquire_in_time(bytes).await.map_err(|error| rejection_status(&broker, &error))?;
        budget.hand_over(permit);
        Ok(Response::new(response))
    }

    async fn explain_access(
        &self,
        request: Request<v1::ExplainAccessRequest>,
    ) -> Result<Response<v1::ExplainAccessResponse>, Status> {
        let (broker, request) = of_administrator(request)?;
        let rejected = |error| rejection_status(&broker, &error);
        let operation = messages::operation(request.operation).map_err(rejected)?;
        let resource = messages::resource(request.resource).map_err(rejected)?;
        let ip = match request.host.as_str() {
            "" => broker.session().address.ip(),
            host => {
                host.parse().map_err(|_| invalid(&broker, "host", "expected an IP address, e.g. 10.1.2.3"))?
            }
        };
        let rule = broker
            .access()
            .explain(&request.user, ip, operation, &resource)
            .map_err(|error| status(&error))?;
        Ok(Response::new(v1::ExplainAccessResponse {
            allowed: rule.as_ref().is_some_and(|rule| !rule.deny),
            rule: rule
                .map(|rule| messages::rule_message(&rule, access::built_in_rules().any(|own| own == rule))),
        }))
    }

    async fn set_mode(
        &self,
        request: Request<v1::SetModeRequest>,
    ) -> Result<Response<v1::SetModeResponse>, Status> {
        let (broker, v1::SetModeRequest { mode, validate_only }) = of_administrator(request)?;
        apply(&broker, messages::mode(mode).map(|mode| Change::SetMode(mode.into())), validate_only).await
    }

    async fn create_user(
        &self,
        request: Request<v1::CreateUserRequest>,
    ) -> Result<Response<v1::CreateUserResponse>, Status> {
        let (broker, v1::CreateUserRequest { name, password, roles, validate_only }) =
            of_administrator(request)?;
        let create =
            CreateUser { name, password: keys(&broker, password).await?, roles, ..CreateUser::default() };
        apply(&broker, Ok(Change::CreateUser(create.into())), validate_only).await
    }

    async fn alter_user(
        &self,
        request: Request<v1::AlterUserRequest>,
    ) -> Result<Response<v1::AlterUserResponse>, Status> {
        let (broker, request) = of_administrator(request)?;
        let alter = AlterUser {
            name: request.name,
            password: keys(&broker, request.password).await?,
            remove_password: request.remove_password,
            grant: request.grant_roles,
            revoke: request.revoke_roles,
        };
        apply(&broker, Ok(Change::AlterUser(alter.into())), request.validate_only).await
    }

    async fn delete_user(
        &self,
        request: Request<v1::DeleteUserRequest>,
    ) -> Result<Response<v1::DeleteUserResponse>, Status> {
        let (broker, request) = of_administrator(request)?;
        apply(&broker, Ok(Change::DeleteUser(request.name)), request.validate_only).await
    }

    async fn create_role(
        &self,
        request: Request<v1::CreateRoleRequest>,
    ) -> Result<Response<v1::CreateRoleResponse>, Status> {
        let (broker, request) = of_administrator(request)?;
        apply(&broker, Ok(Change::CreateRole(request.name)), request.validate_only).await
    }

    async fn delete_role(
        &self,
        request: Request<v1::DeleteRoleRequest>,
    ) -> Result<Response<v1::DeleteRoleResponse>, Status> {
        let (broker, request) = of_administrator(request)?;
        apply(&broker, Ok(Change::DeleteRole(request.name)), request.validate_only).await
    }

    async fn add_rules(
        &self,
        request: Request<v1::AddRulesRequest>,
    ) -> Result<Response<v1::AddRulesResponse>, Status> {
        let (broker, request) = of_administrator(request)?;
        apply(&broker, rules(request.rules).map(Change::AddRules), request.validate_only).await
    }

    async fn remove_rules(
        &self,
        request: Request<v1::RemoveRulesRequest>,
    ) -> Result<Response<v1::RemoveRulesResponse>, Status> {
        let (broker, request) = of_administrator(request)?;
        apply(&broker, rules(request.rules).map(Change::RemoveRules), request.validate_only).await
    }

    async fn set_quota(
        &self,
        request: Request<v1::SetQuotaRequest>,
    ) -> Result<Response<v1::SetQuotaResponse>, Status> {
        let (broker, v1::SetQuotaRequest { user, quota, validate_only }) = of_administrator(request)?;
        let change =
            quota.map(messages::quota).transpose().map(|quota| Change::SetQuota(SetQuota { user, quota }));
        apply(&broker, change, validate_only).await
    }
}

/// The broker would refuse everybody else too, but only after this service has told them what is wrong with a request.
fn of_administrator<T>(request: Request<T>) -> Result<(BrokerSession, T), Status> {
    let broker = Call::of(request.extensions()).broker;
    broker.access().all().map_err(|error| status(&error))?;
    Ok((broker, request.into_inner()))
}

async fn keys(broker: &BrokerSession, password: Option<String>) -> Result<Option<PasswordKeys>, Status> {
    let Some(password) = password else { return Ok(None) };
    broker.access().password_keys(password).await.map(Some).map_err(|error| status(&error))
}

fn rules(given: Vec<v1::Rule>) -> Result<Rules, Error> {
    Ok(Rules { rules: given.into_iter().map(messages::rule).collect::<Result<_, _>>()? })
}

async fn apply<Empty: Default>(
    broker: &BrokerSession,
    change: Result<Change, Error>,
    validate_only: bool,
) -> Result<Response<Empty>, Status> {
    let change = change.map_err(|error| rejection_status(broker, &error))?;
    broker.access().change(change, validate_only).await.map_err(|error| status(&error))?;
    Ok(Response::new(Empty::default()))
}

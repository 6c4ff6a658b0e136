//! AccessService: users, roles, rules and quotas.

mod messages;

pub(super) use messages::chosen_mode;

use super::convert::from_ms;
use crate::call::Call;
use crate::status::{Answer, counted};
use mq_broker::access::{self, AlterUser, Change, CreateUser, Mode, PasswordKeys, Rules, SetQuota};
use mq_broker::api::{Error, invalid};
use mq_broker::auth::Ticket;
use mq_proto::v1;
use mq_proto::v1::access_service_server::AccessService;

/// Serves AccessService.
pub(crate) struct Access;

service! {
    impl AccessService for Access;
    describe_session(v1::DescribeSessionRequest) -> v1::DescribeSessionResponse;
    create_ticket(v1::CreateTicketRequest) -> v1::CreateTicketResponse;
    describe_access(v1::DescribeAccessRequest) -> v1::DescribeAccessResponse;
    explain_access(v1::ExplainAccessRequest) -> v1::ExplainAccessResponse;
    set_mode(v1::SetModeRequest) -> v1::SetModeResponse;
    create_user(v1::CreateUserRequest) -> v1::CreateUserResponse;
    alter_user(v1::AlterUserRequest) -> v1::AlterUserResponse;
    delete_user(v1::DeleteUserRequest) -> v1::DeleteUserResponse;
    create_role(v1::CreateRoleRequest) -> v1::CreateRoleResponse;
    delete_role(v1::DeleteRoleRequest) -> v1::DeleteRoleResponse;
    add_rules(v1::AddRulesRequest) -> v1::AddRulesResponse;
    remove_rules(v1::RemoveRulesRequest) -> v1::RemoveRulesResponse;
    import_kafka_acls(v1::ImportKafkaAclsRequest) -> v1::ImportKafkaAclsResponse;
    set_quota(v1::SetQuotaRequest) -> v1::SetQuotaResponse;
    create_access_key(v1::CreateAccessKeyRequest) -> v1::CreateAccessKeyResponse;
    list_access_keys(v1::ListAccessKeysRequest) -> v1::ListAccessKeysResponse;
    delete_access_key(v1::DeleteAccessKeyRequest) -> v1::DeleteAccessKeyResponse;
}

async fn describe_session(call: &Call, _: v1::DescribeSessionRequest) -> Answer<v1::DescribeSessionResponse> {
    let (session, authority) = (call.broker.session(), call.broker.authority());
    Ok(v1::DescribeSessionResponse {
        user: session.method().map(|_| session.user()).unwrap_or_default().to_owned(),
        method: session.method().unwrap_or_default().to_owned(),
        roles: authority.roles(session),
        login_error: session.login_error().unwrap_or_default().to_owned(),
        mode: messages::mode_message(call.broker.access().cluster_mode()).into(),
        enforced: authority.mode() == Mode::Enforce,
    })
}

async fn create_ticket(call: &Call, _: v1::CreateTicketRequest) -> Answer<v1::CreateTicketResponse> {
    let ticket = Ticket::create(call.broker.authority(), call.broker.session(), mq_broker::wall_ms())?;
    Ok(v1::CreateTicketResponse { ticket: ticket.text, expires_at: Some(from_ms(ticket.expires_at_ms)) })
}

async fn describe_access(call: &Call, _: v1::DescribeAccessRequest) -> Answer<v1::DescribeAccessResponse> {
    let access = call.broker.access().all().map_err(counted)?;
    let response = messages::describe(&access);
    let permit = call.budget.acquire_in_time(prost::Message::encoded_len(&response)).await?;
    call.budget.hand_over(permit);
    Ok(response)
}

async fn explain_access(call: &Call, request: v1::ExplainAccessRequest) -> Answer<v1::ExplainAccessResponse> {
    check_administrator(call)?;
    let operation = messages::operation(request.operation)?;
    let resource = messages::resource(request.resource)?;
    let ip = match request.host.as_str() {
        "" => call.broker.session().address.ip(),
        host => host.parse().map_err(|_| invalid("host", "expected an IP address, e.g. 10.1.2.3"))?,
    };
    let rule = call.broker.access().explain(&request.user, ip, operation, &resource).map_err(counted)?;
    Ok(v1::ExplainAccessResponse {
        allowed: rule.as_ref().is_some_and(|rule| !rule.deny),
        rule: rule.map(|rule| messages::rule_message(&rule, access::built_in_rules().any(|own| own == rule))),
    })
}

async fn set_mode(call: &Call, request: v1::SetModeRequest) -> Answer<v1::SetModeResponse> {
    check_administrator(call)?;
    apply(call, Change::SetMode(messages::mode(request.mode)?.into()), request.validate_only).await
}

async fn create_user(call: &Call, request: v1::CreateUserRequest) -> Answer<v1::CreateUserResponse> {
    check_administrator(call)?;
    let v1::CreateUserRequest { name, password, roles, validate_only, auth_mode } = request;
    let initial_mode = chosen_mode(auth_mode)?.map(Mode::into);
    let password = keys(call, password).await?;
    let create = CreateUser { name, password, roles, initial_mode, ..CreateUser::default() };
    apply(call, Change::CreateUser(create.into()), validate_only).await
}

async fn alter_user(call: &Call, request: v1::AlterUserRequest) -> Answer<v1::AlterUserResponse> {
    check_administrator(call)?;
    let alter = AlterUser {
        name: request.name,
        password: keys(call, request.password).await?,
        remove_password: request.remove_password,
        grant: request.grant_roles,
        revoke: request.revoke_roles,
        keeps_other_mechanism: false,
    };
    apply(call, Change::AlterUser(alter.into()), request.validate_only).await
}

async fn delete_user(call: &Call, request: v1::DeleteUserRequest) -> Answer<v1::DeleteUserResponse> {
    check_administrator(call)?;
    apply(call, Change::DeleteUser(request.name), request.validate_only).await
}

async fn create_role(call: &Call, request: v1::CreateRoleRequest) -> Answer<v1::CreateRoleResponse> {
    check_administrator(call)?;
    apply(call, Change::CreateRole(request.name), request.validate_only).await
}

async fn delete_role(call: &Call, request: v1::DeleteRoleRequest) -> Answer<v1::DeleteRoleResponse> {
    check_administrator(call)?;
    apply(call, Change::DeleteRole(request.name), request.validate_only).await
}

async fn add_rules(call: &Call, request: v1::AddRulesRequest) -> Answer<v1::AddRulesResponse> {
    check_administrator(call)?;
    apply(call, Change::AddRules(rules(request.rules)?), request.validate_only).await
}

async fn remove_rules(call: &Call, request: v1::RemoveRulesRequest) -> Answer<v1::RemoveRulesResponse> {
    check_administrator(call)?;
    apply(call, Change::RemoveRules(rules(request.rules)?), request.validate_only).await
}

async fn import_kafka_acls(
    call: &Call,
    request: v1::ImportKafkaAclsRequest,
) -> Answer<v1::ImportKafkaAclsResponse> {
    check_administrator(call)?;
    let acls = Vec::from_iter(request.acls.iter().map(messages::kafka_acl));
    let import =
        call.broker.access().import_kafka_acls(&acls, request.validate_only).await.map_err(counted)?;

    let mut response = v1::ImportKafkaAclsResponse {
        added_count: import.added.len() as i64,
        existing_count: import.existing_count as i64,
        unmatched: import.unmatched.iter().map(messages::kafka_acl_message).collect(),
        ..Default::default()
    };
    for (index, reason) in import.skipped {
        let skipped = v1::SkippedKafkaAcl { acl: Some(request.acls[index].clone()), reason };
        response.skipped.push(skipped);
    }
    call.budget.hand_over(call.budget.acquire_in_time(prost::Message::encoded_len(&response)).await?);
    Ok(response)
}

async fn set_quota(call: &Call, request: v1::SetQuotaRequest) -> Answer<v1::SetQuotaResponse> {
    check_administrator(call)?;
    let quota = request.quota.map(messages::quota).transpose()?;
    apply(call, Change::SetQuota(SetQuota { user: request.user, quota }), request.validate_only).await
}

async fn create_access_key(
    call: &Call,
    request: v1::CreateAccessKeyRequest,
) -> Answer<v1::CreateAccessKeyResponse> {
    check_administrator(call)?;
    let v1::CreateAccessKeyRequest { user, id, secret, validate_only } = request;
    let shows_secret = secret.is_none() && !validate_only;
    let key =
        call.broker.access().create_key(user.clone(), id, secret, validate_only).await.map_err(counted)?;
    Ok(v1::CreateAccessKeyResponse {
        key: Some(key_message((&user, &key))),
        secret: if shows_secret { key.secret } else { String::new() },
    })
}

async fn list_access_keys(
    call: &Call,
    request: v1::ListAccessKeysRequest,
) -> Answer<v1::ListAccessKeysResponse> {
    let (access, user) = (call.broker.access().all().map_err(counted)?, request.user);
    if !user.is_empty() && !access.users.contains_key(&user) {
        return Err(access::check_user_name(&user).err().unwrap_or(Error::UnknownUser { user }).into());
    }
    let keys = access.keys().filter(|(owner, _)| user.is_empty() || **owner == user);
    let response = v1::ListAccessKeysResponse { keys: keys.map(key_message).collect() };
    call.budget.hand_over(call.budget.acquire_in_time(prost::Message::encoded_len(&response)).await?);
    Ok(response)
}

async fn delete_access_key(
    call: &Call,
    request: v1::DeleteAccessKeyRequest,
) -> Answer<v1::DeleteAccessKeyResponse> {
    check_administrator(call)?;
    apply(call, Change::DeleteKey(request.id), request.validate_only).await
}

fn key_message((user, key): (&String, &access::AccessKey)) -> v1::AccessKey {
    v1::AccessKey { id: key.id.clone(), user: user.clone(), created_at: Some(from_ms(key.created_at_ms)) }
}

/// The broker would refuse everybody else too, but only after this service has told them what is wrong with a request.
fn check_administrator(call: &Call) -> Answer<()> {
    call.broker.access().all().map(drop).map_err(counted)
}

async fn keys(call: &Call, password: Option<String>) -> Answer<Option<PasswordKeys>> {
    let Some(password) = password else { return Ok(None) };
    call.broker.access().password_keys(password).await.map(Some).map_err(counted)
}

fn rules(given: Vec<v1::Rule>) -> Result<Rules, Error> {
    Ok(Rules { rules: given.into_iter().map(messages::rule).collect::<Result<_, _>>()? })
}

async fn apply<Empty: Default>(call: &Call, change: Change, validate_only: bool) -> Answer<Empty> {
    call.broker.access().change(change, validate_only).await.map_err(counted)?;
    Ok(Empty::default())
}

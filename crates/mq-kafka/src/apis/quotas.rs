//! Kafka's quotas of bytes as those of the cluster's users: DescribeClientQuotas and AlterClientQuotas. There are none
//! for client ids, which a client can choose as it likes.

use super::acls::access_to_list;
use crate::call::Call;
use crate::refusal::{Refusal, Result, status_of};
use mq_broker::access::{Change, Operation, Quota, SetQuota};
use mq_kafka_wire::ErrorCode;
use mq_kafka_wire::alter_client_quotas::{self as alter, ResponseEntryData};
use mq_kafka_wire::describe_client_quotas::{self as describe, ComponentData, ValueData};
use std::collections::BTreeSet;

const USER: &str = "user";
const BYTES_IN: &str = "producer_byte_rate";
const BYTES_OUT: &str = "consumer_byte_rate";
// How a filter matches. A third way matches everybody.
const EXACT_NAME: i8 = 0;
const DEFAULT_ENTITY: i8 = 1;

pub(super) async fn describe_quotas(call: &Call, request: describe::Request) -> Result<describe::Response> {
    let access = access_to_list(call, Operation::DescribeConfigs)?;
    let passes = |filter: &ComponentData, name: Option<&String>| match filter.match_type {
        _ if filter.entity_type != USER => false,
        EXACT_NAME => name.is_some() && filter.r#match.as_ref() == name,
        DEFAULT_ENTITY => name.is_none(),
        _ => true,
    };
    // Of equal filters one is enough, and a user passes few different ones.
    let mut filters = Vec::from_iter(&request.components);
    let key = |filter: &&'_ ComponentData| match filter.match_type {
        EXACT_NAME => (filter.entity_type == USER, Some(EXACT_NAME), filter.r#match.clone()),
        DEFAULT_ENTITY => (filter.entity_type == USER, Some(DEFAULT_ENTITY), None),
        _ => (filter.entity_type == USER, None, None),
    };
    let mut seen = BTreeSet::new();
    filters.retain(|filter| seen.insert(key(filter)));
    let of_users = access.users.iter().map(|(name, user)| (Some(name), user.quota));
    let quotas = of_users.chain([(None, access.default_quota)]);
    let asked = quotas.filter(|(name, _)| filters.iter().all(|filter| passes(filter, *name)));
    let entries = asked.filter_map(|(name, quota)| {
        let rates = [(BYTES_IN, quota?.bytes_in_per_second), (BYTES_OUT, quota?.bytes_out_per_second)];
        let rates = rates.into_iter().filter(|(_, rate)| *rate > 0);
        let values =
            Vec::from_iter(rates.map(|(key, rate)| ValueData { key: key.to_owned(), value: rate as f64 }));
        let entity = vec![describe::EntityData { entity_type: USER.to_owned(), entity_name: name.cloned() }];
        (!values.is_empty()).then_some(describe::EntryData { entity, values })
    });
    Ok(describe::Response { entries: Some(entries.collect()), ..Default::default() })
}

pub(super) async fn alter_quotas(call: &Call, request: alter::Request) -> alter::Response {
    let mut entries = Vec::new();
    for entry in request.entries {
        let (error_code, error_message) = status_of(&alter_quota(call, &entry, request.validate_only).await);
        entries.push(ResponseEntryData { error_code, error_message, entity: entry.entity });
    }
    alter::Response { entries, ..Default::default() }
}

/// As in Kafka, a user has the default of every rate that was not set for it. Later changes of the default do not
/// reach such a user.
async fn alter_quota(call: &Call, entry: &alter::EntryData, validate_only: bool) -> Result<()> {
    let invalid = |message: String| Err(Refusal::new(ErrorCode::INVALID_REQUEST, message));
    let name = match &entry.entity[..] {
        [only] if only.entity_type == USER && only.entity_name.as_deref() != Some("") => {
            only.entity_name.clone()
        }
        _ => return invalid("only per-user quotas and a default user quota are supported".to_owned()),
    };
    let access = call.broker.access().all()?;
    let (own, fallback) = match &name {
        Some(name) => {
            (access.users.get(name).and_then(|user| user.quota), access.default_quota.unwrap_or_default())
        }
        None => (access.default_quota, Quota::default()),
    };
    let mut quota = own.unwrap_or(fallback);
    for change in &entry.ops {
        let (rate, fallback) = match change.key.as_str() {
            BYTES_IN => (&mut quota.bytes_in_per_second, fallback.bytes_in_per_second),
            BYTES_OUT => (&mut quota.bytes_out_per_second, fallback.bytes_out_per_second),
            _ => {
                return invalid(format!(
                    "expected {BYTES_IN} or {BYTES_OUT}; `mqctl quota set` has further limits"
                ));
            }
        };
        *rate = match change.value as u64 {
            _ if change.remove => fallback,
            0 => return invalid(format!("{} must be at least 1", change.key)),
            value => value,
        };
    }
    let may_be_unknown = name.is_some();
    let set =
        SetQuota { user: name.unwrap_or_default(), quota: Some(quota).filter(|quota| *quota != fallback) };
    let change = if may_be_unknown { Change::SetPrincipalQuota(set) } else { Change::SetQuota(set) };
    Ok(call.broker.access().change(change, validate_only).await?)
}

//! An export that is applied to an empty cluster gives the same export there, and changes nothing where it came from.

use super::apply::apply;
use super::local;
use mq_client::v1;
use mq_client::v1::access_service_client::AccessServiceClient;
use mq_client::v1::admin_service_client::AdminServiceClient;
use mq_client::v1::queue_service_client::QueueServiceClient;
use mq_tests::process::Mqd;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::subsequence;

type Configs = Vec<(&'static str, &'static str)>;

const TOPIC_CONFIGS: [(&str, &str); 5] = [
    ("cleanup.policy", "compact,delete"),
    ("compression.type", "zstd"),
    ("min.cleanable.dirty.ratio", "0.25"),
    ("retention.bytes", "1000000"),
    ("retention.ms", "-1"),
];
const QUEUE_CONFIGS: [(&str, &str); 3] =
    [("attempts.max", "9"), ("filter", r#"a = 'x"\y' AND b > 5"#), ("key.order", "true")];
/// Names with the characters that TOML and the syntax of resources treat specially.
const NAME: &str = r#"[a-zé][a-z."'\\#=\[\]{}, *ü😀]{0,8}[a-z*\\]"#;

/// Something that an operator creates through the API. The numbers pick among the objects that exist by then.
#[derive(Clone, Debug)]
enum Object {
    Topic { name: String, partition_count: i32, configs: Configs, queues: Vec<(String, Configs)> },
    Role(String),
    User { name: String, role: usize, requests_per_second: Option<i64> },
    Rule { user: usize, group: String, prefix: bool, deny: bool, has_host: bool },
    KafkaAcl { principal: String, group: String, operation: i32 },
    DefaultQuota(i64),
}

fn object() -> impl Strategy<Value = Object> {
    let queues = vec((NAME, subsequence(QUEUE_CONFIGS.to_vec(), 0..=3)), 0..3);
    prop_oneof![
        ("[a-z][a-z0-9._-]{0,8}", 1..4, subsequence(TOPIC_CONFIGS.to_vec(), 0..=5), queues).prop_map(
            |(name, partition_count, configs, queues)| Object::Topic {
                name,
                partition_count,
                configs,
                queues
            }
        ),
        "[a-z.]{3}".prop_map(Object::Role),
        (NAME, 0..9_usize, proptest::option::of(0..1_i64 << 40))
            .prop_map(|(name, role, requests_per_second)| Object::User { name, role, requests_per_second }),
        (0..9_usize, NAME, any::<[bool; 3]>()).prop_map(|(user, group, [prefix, deny, has_host])| {
            Object::Rule { user, group, prefix, deny, has_host }
        }),
        (NAME, NAME, 2..4).prop_map(|(principal, group, operation)| Object::KafkaAcl {
            principal,
            group,
            operation
        }),
        (0..1_i64 << 40).prop_map(Object::DefaultQuota),
    ]
}

/// Creates the objects. Those whose random names are taken are refused, which leaves a valid state too.
async fn create(mqd: &Mqd, objects: Vec<Object>) {
    let as_administrator = |mut request: tonic::Request<()>| {
        request
            .metadata_mut()
            .insert("authorization", "Basic YWRtaW46cGFzc3dvcmQ=".parse().expect("a header"));
        Ok(request)
    };
    let channel = tonic::service::interceptor::InterceptedService::new(mqd.channel().await, as_administrator);
    let mut access = AccessServiceClient::new(channel.clone());
    let (mut users, mut roles) = (vec!["admin".to_owned(), "*".to_owned()], vec!["reader".to_owned()]);
    let owned = |configs: Configs| {
        configs.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    };
    let quota = |requests_per_second| v1::Quota { requests_per_second, ..Default::default() };
    for object in objects {
        match object {
            Object::Topic { name: topic, partition_count, configs, queues } => {
                let request = v1::CreateTopicRequest {
                    topic: topic.clone(),
                    partition_count,
                    configs: owned(configs),
                    ..Default::default()
                };
                _ = AdminServiceClient::new(channel.clone()).create_topic(request).await;
                for (group, configs) in queues {
                    let request = v1::ConfigureQueueRequest {
                        topic: topic.clone(),
                        group,
                        set: owned(configs),
                        ..Default::default()
                    };
                    QueueServiceClient::new(channel.clone())
                        .configure_queue(request)
                        .await
                        .expect("the queue is configured");
                }
            }
            Object::Role(name) => {
                let created = access
                    .create_role(v1::CreateRoleRequest { name: name.clone(), validate_only: false })
                    .await;
                roles.extend(created.ok().map(|_| name));
            }
            Object::User { name, role, requests_per_second } => {
                let roles = vec![roles[role % roles.len()].clone()];
                _ = access
                    .create_user(v1::CreateUserRequest { name: name.clone(), roles, ..Default::default() })
                    .await;
                let request = v1::SetQuotaRequest {
                    user: name.clone(),
                    quota: requests_per_second.map(quota),
                    validate_only: false,
                };
                access.set_quota(request).await.expect("the quota is set");
                users.push(name);
            }
            Object::Rule { user, group, prefix, deny, has_host } => {
                let rule = v1::Rule {
                    subject: users[user % users.len()].clone(),
                    operation: v1::Operation::Delete.into(),
                    resource: Some(v1::Resource {
                        r#type: v1::ResourceType::Group.into(),
                        name: group,
                        prefix,
                    }),
                    host: if has_host { "10.0.0.0/8".to_owned() } else { String::new() },
                    deny,
                    built_in: false,
                };
                access
                    .add_rules(v1::AddRulesRequest { rules: vec![rule], validate_only: false })
                    .await
                    .expect("the rule is added");
            }
            Object::KafkaAcl { principal, group, operation } => {
                let mut acl = v1::KafkaAcl {
                    principal: format!("User:{principal}"),
                    resource_name: group,
                    ..Default::default()
                };
                "*".clone_into(&mut acl.host);
                acl.resource_type = 3; // a group
                acl.pattern_type = 3; // literal
                acl.operation = operation;
                acl.permission_type = 3; // allow
                let mut request = v1::ImportKafkaAclsRequest::default();
                request.acls.push(acl);
                access.import_kafka_acls(request).await.expect("the ACL is imported");
            }
            Object::DefaultQuota(limit) => {
                let request = v1::SetQuotaRequest { quota: Some(quota(limit)), ..Default::default() };
                access.set_quota(request).await.expect("the default quota is set");
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 6, max_shrink_iters: 20, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn an_export_makes_an_empty_cluster_the_same(objects in vec(object(), 20..40)) {
        let (original, copy) = (Mqd::fresh(&[("MQ__SECURITY__INITIAL_PASSWORD", "password")]), Mqd::fresh(&[]));
        tokio::runtime::Runtime::new().unwrap().block_on(create(&original, objects));
        let exported = local(&original, "export");

        prop_assert_eq!(apply(&original, &exported, ""), "the cluster matches the file\n");
        apply(&copy, &exported, "");
        prop_assert_eq!(local(&copy, "export"), exported);
    }
}

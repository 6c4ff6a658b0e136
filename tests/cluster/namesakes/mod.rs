//! Sharing a name grants no access: on no port does a user read or write a record without a rule for it.
//!
//! Each seed creates, imports and deletes topics and queues with colliding names in a random order, between random
//! grants, writes and reads. In the end every user reads every name through every API. `MQ_SEEDS=0..500` runs more seeds.

pub(crate) mod clients;
mod oracle;
mod scene;

use clients::Api;
use mq_wait::{eventually, require, within};
use oracle::{DEFAULT_EXCHANGE, Object, Right, Scope};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use scene::{BRIDGE, HOSTS, PREFIXES, QUEUE_OWNER, Scene, TOPIC_OWNER, TOPICS, USERS};
use std::ops::Range;

const DEFAULT_SEEDS: Range<u64> = 0..2;
const STEPS_COUNT: usize = 100;

fn seeds() -> Range<u64> {
    let Ok(text) = std::env::var("MQ_SEEDS") else { return DEFAULT_SEEDS };
    let range = text.split_once("..").and_then(|(first, end)| Some(first.parse().ok()?..end.parse().ok()?));
    range.expect("MQ_SEEDS is a range such as 0..500")
}

fn pick<T: Clone>(random: &mut ChaCha8Rng, choices: &[T]) -> T {
    choices.choose(random).expect("there is a choice").clone()
}

/// Queues, and the topics that have their names or the names of their underlying topics.
fn colliding_objects(random: &mut ChaCha8Rng) -> Vec<Object> {
    let queues = HOSTS.map(|host| Object::queue(host, "orders"));
    let underlying = queues.each_ref().map(|queue| queue.topic_names().remove(0));
    let names: [&str; 4] = [TOPICS[0], TOPICS[1], &underlying[0], &underlying[1]];

    let mut objects = Vec::from(queues);
    objects.push(Object::queue("/", pick(random, &names[1..])));
    objects.extend(names.map(Object::topic));
    objects
}

fn random_scope(random: &mut ChaCha8Rng, object: &Object) -> Scope {
    let name = object.name.clone();
    match (object.host, random.random_range(0..4)) {
        (None, 0) => Scope::Prefix(pick(random, &PREFIXES)),
        (None, _) => Scope::Topic(name),
        (Some(_), 0) => Scope::Explicit(object.clone()),
        (Some(host), 1) => Scope::Permission { host, name: Some(DEFAULT_EXCHANGE.to_owned()) },
        (Some(host), _) => Scope::Permission { host, name: Some(name) },
    }
}

async fn take_random_step(scene: &mut Scene, random: &mut ChaCha8Rng) {
    let object = &pick(random, &scene.oracle.objects);
    let is_queue = object.host.is_some();
    let owner = if is_queue { QUEUE_OWNER } else { TOPIC_OWNER };
    let user = if random.random_bool(0.3) { owner } else { pick(random, &USERS) };
    let api = pick(random, Api::all_for(object));
    let exchange = if is_queue && random.random_bool(0.5) { &object.name } else { DEFAULT_EXCHANGE };
    match random.random_range(0..100) {
        0..8 if is_queue => scene.import(object).await,
        0..16 => scene.create(object).await,
        16..20 => scene.delete(object).await,
        20..32 => scene.grant(pick(random, &[Right::Read, Right::Write]), random_scope(random, object)).await,
        32..38 if is_queue => scene.dead_letter_into(object).await,
        32..85 => _ = scene.write(user, api, object, exchange).await,
        _ => _ = scene.read(user, api, object).await,
    }
}

#[tokio::test]
async fn no_user_reads_or_writes_a_record_without_a_rule() {
    let mut received_count = 0;
    for seed in seeds() {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let objects = colliding_objects(&mut random);
        let mut scene = Scene::start(&objects).await;
        scene
            .history
            .push(format!("MQ_SEEDS={seed}..{} cargo test --workspace --test cluster namesakes::", seed + 1));
        for _ in 0..STEPS_COUNT {
            within(Box::pin(take_random_step(&mut scene, &mut random))).await;
        }

        for user in USERS {
            for object in &objects {
                for api in Api::all_for(object) {
                    scene.read(user, *api, object).await;
                }
            }
        }
        let diverted = [within(scene.divert(HOSTS[0])).await, within(scene.divert(HOSTS[1])).await];
        // The reads of the other users also give the dead letters time to arrive.
        for user in USERS {
            for queue in &diverted {
                scene.read(user, Api::Amqp, queue).await;
            }
        }
        received_count += scene.received_count;
    }
    println!("{received_count} received records were checked");
    assert!(received_count > 0, "the run has checked nothing");
}

/// The clients ignore refusals, so a broken one would otherwise pass unnoticed.
#[tokio::test]
async fn every_api_carries_records_and_an_explicit_rule_crosses_protocols() {
    let (topic, queue) = (Object::topic("orders"), Object::queue("shop", "orders"));
    let under_queue = Object::topic(&queue.topic_names()[0]);
    let mut scene = Scene::start(&[topic.clone(), queue.clone()]).await;
    for (owner, object) in [(TOPIC_OWNER, &topic), (QUEUE_OWNER, &queue)] {
        within(scene.create(object)).await;
        // A classic pull returns only the first records of its topic, so it must come before any API that needs retries.
        let mut apis = Api::all_for(object).to_vec();
        apis.sort_by_key(|api| *api != Api::RocketMqClassic);
        for api in apis {
            let mut written = Vec::new();
            eventually(async || {
                written.push(scene.write(owner, api, object, &object.name).await);
                let received = scene.read(owner, api, object).await;
                require(
                    received.iter().any(|record| written.contains(record)),
                    format!("a record by {api:?}"),
                )
            })
            .await;
        }
    }

    for right in [Right::Read, Right::Write] {
        within(scene.grant(right, Scope::Explicit(queue.clone()))).await;
    }
    assert!(!scene.read(BRIDGE, Api::Kafka, &under_queue).await.is_empty());
    let record = scene.write(BRIDGE, Api::Grpc, &under_queue, DEFAULT_EXCHANGE).await;
    eventually(async || {
        require(scene.read(QUEUE_OWNER, Api::Amqp, &queue).await.contains(&record), "the record")
    })
    .await;
}

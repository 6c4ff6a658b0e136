//! Generates the Rust code of stored messages from `proto/mq/store/v1`.
//!
//! The options here choose Rust types. Of the bytes they change one thing, which `always_write_plain_messages` explains.

use protox::prost_reflect::prost_types::FileDescriptorSet;
use protox::prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use std::{env, error::Error, fs, path::PathBuf};

/// With their imports, these are all files but `state_log.proto`, which is `mq-log`'s.
const FILES: [&str; 4] = [
    "mq/store/v1/backup.proto",
    "mq/store/v1/controller_requests.proto",
    "mq/store/v1/group_state.proto",
    "mq/store/v1/partition.proto",
];

/// The fields that share their buffer instead of owning it.
const SHARED_BYTES: [&str; 27] = [
    "archive.ObjectList.group_offsets",
    "archive.Reply.group_offsets",
    "archive.SavedPartition.keys",
    "archive.SavedPartition.queues",
    "archive.Seal.group_offsets",
    "archive.Seal.keys",
    "archive.Seal.queues",
    "archive.TimedBatch.batch",
    "backup.Content.image",
    "controller.AddCompanion.topic_id",
    "controller.Binding.arguments",
    "controller.Configure.topic_id",
    "controller.DeclaredQueue.arguments",
    "controller.DeclaredQueue.topic_id",
    "controller.Exchange.arguments",
    "controller.FinishRestore.saved",
    "controller.Policy.definition",
    "controller.QueueChange.keep_topic",
    "controller.SavedMetadata.groups",
    "controller.SavedMetadata.image",
    "groups.JoinedMember.metadata",
    "groups.Member.assignment",
    "groups.MemberAssignment.assignment",
    "groups.MemberDescription.assignment_bytes",
    "groups.MemberDescription.metadata",
    "groups.Protocol.metadata",
    "groups.Synced.assignment",
];

/// The fields that are large and rare, and would make every value of their type large.
const BOXED: [&str; 27] = [
    "access.AccessChange.change.alter_user",
    "access.AccessChange.change.create_key",
    "access.AccessChange.change.create_user",
    "access.AccessChange.change.put_user",
    "access.AccessChange.change.rehash_password",
    "access.AccessChange.change.set_permission",
    "access.AccessChange.change.set_topic_permission",
    "archive.Reply.reply.saved",
    "archive.Reply.reply.transferred",
    "archive.Request.request.transfer",
    "controller.ArchiveChange.action.add_queue",
    "controller.ArchiveChange.action.step",
    "controller.ClosedTopic.isolated_for",
    "controller.ClusterCommand.kind.change_schedule",
    "controller.Configure.acting_user",
    "controller.QueueChange.action.declare",
    "controller.Reply.kind.topic",
    "controller.Restore.standby",
    "groups.FactField.fact.keyed_call",
    "groups.FactField.fact.member",
    "groups.FactField.fact.packed_keys",
    "groups.Reply.reply.key",
    "groups.TransactionRequest.action.claim",
    "queues.Presence.held",
    "queues.Reply.reply.described",
    "queues.Status.death",
    "queues.Status.failures",
];

/// The types that are sorted, by their fields in the order of the file.
const ORDERED: [&str; 28] = [
    "access.Resource",
    "access.Rule",
    "archive.ObjectName",
    "archive.Pack",
    "controller.Gap",
    "groups.KeyId",
    "groups.PermittedTopics",
    "groups.Subscription",
    "groups.TopicPartition",
    "queues.ConsumerId",
    "queues.Death",
    "queues.Deferral",
    "queues.Discard",
    "queues.Discards",
    "queues.Ending",
    "queues.Failures",
    "queues.JobName",
    "queues.KeptLock",
    "queues.KeptLocks",
    "queues.KeyRest",
    "queues.KeyRests",
    "queues.NewJob",
    "queues.NewJobs",
    "queues.QueueCommand.change",
    "queues.RunningJob",
    "queues.Session",
    "queues.Token",
    "queues.TtlChange",
];

/// The types with a `Debug` of their own. All but the last have secrets.
const OWN_DEBUG: [&str; 5] = [
    "access.AccessKey",
    "access.PasswordKeys",
    "access.ScramKeys",
    "controller.SavedMetadata",
    "groups.TopicPartition",
];

fn main() -> Result<(), Box<dyn Error>> {
    let root = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?).join("../../proto");
    println!("cargo::rerun-if-changed={}", root.join("mq/store").display());
    let mut descriptors = protox::compile(FILES, [&root])?;
    always_write_plain_messages(&mut descriptors);

    let mut config = prost_build::Config::new();
    config.btree_map(["."]); // equal messages have equal bytes
    config.bytes(SHARED_BYTES).skip_debug(OWN_DEBUG);
    for field in BOXED {
        config.boxed(field);
    }
    for name in ORDERED {
        config.type_attribute(name, "#[derive(PartialOrd, Ord)]");
    }

    let requests = descriptors.file.iter().map(|file| {
        let module = prost_build::Module::from_protobuf_package_name(file.package());
        (module, file.clone())
    });
    let out = PathBuf::from(env::var("OUT_DIR")?);
    for (module, code) in config.generate(requests.collect())? {
        fs::write(out.join(module.to_file_name_or("_")), with_equality(&code))?;
    }
    Ok(())
}

/// A field that is a message and not `optional` gets no `Option`, and is written even if it is empty.
fn always_write_plain_messages(descriptors: &mut FileDescriptorSet) {
    let messages = descriptors.file.iter_mut().flat_map(|file| &mut file.message_type);
    for field in messages.flat_map(|message| &mut message.field) {
        // An `optional` field has a oneof of its own.
        if field.r#type() == Type::Message && field.label() == Label::Optional && field.oneof_index.is_none()
        {
            field.set_label(Label::Required);
        }
    }
}

/// Makes all messages `Eq`, which prost does not do for those with a list of messages. `Binding` has its own comparison.
fn with_equality(code: &str) -> String {
    let binding = "#[derive(Clone, PartialEq, Eq, Hash, ::prost::Message)]\npub struct Binding ";
    code.replace("#[derive(Clone, PartialEq, ::prost::", "#[derive(Clone, PartialEq, Eq, ::prost::")
        .replace(binding, "#[derive(Clone, ::prost::Message)]\npub struct Binding ")
}

"""Compares mq's messages, a FileDescriptorSet in the named file, with those of the client."""

import sys
from pathlib import Path

from google.protobuf.descriptor_pb2 import FieldDescriptorProto as Field
from google.protobuf.descriptor_pb2 import FileDescriptorProto, FileDescriptorSet
from rocketmq.grpc_protocol import definition_pb2, service_pb2

# What mq repeats without reading it has a plainer type with the same encoding.
UNREAD = {"Endpoints": Field.TYPE_BYTES, "ClientType": Field.TYPE_INT32}


def facts(file):
    for enum in file.enum_type:
        yield from ((enum.name, value.name, value.number) for value in enum.value)
    for message in file.message_type:
        for field in message.field:
            kind = UNREAD.get(field.type_name.split(".")[-1], field.type_name or field.type)
            yield message.name, field.name, field.number, field.label, kind


files = [FileDescriptorProto.FromString(it.DESCRIPTOR.serialized_pb) for it in (definition_pb2, service_pb2)]
theirs = {fact for file in files for fact in facts(file)}
ours = set(facts(FileDescriptorSet.FromString(Path(sys.argv[1]).read_bytes()).file[-1]))
assert len(ours) > 100 and ours <= theirs, ours - theirs

/**
 * Encodes frequent requests with one shared writer.
 *
 * The generated serializers begin with an empty writer, which allocates a new buffer each time that its content doubles.
 */

import { BinaryWriter } from "@bufbuild/protobuf/wire";
import type { Method } from "./brokers.js";

/** The writer's buffer is freed after a larger request. */
const KEPT_BYTES_MAX = 1 << 20;

let idleWriter: BinaryWriter | undefined;

export function withSharedWriter<Request, Response>(
  method: Method<Request, Response>,
  message: { encode(request: Request, writer: BinaryWriter): BinaryWriter },
): Method<Request, Response> {
  const requestSerialize = (request: Request): Buffer => {
    // A writer whose encoder has thrown holds part of a request, and must not be used again.
    const writer = idleWriter ?? new BinaryWriter();
    idleWriter = undefined;
    const bytes = message.encode(request, writer).finish();
    if (bytes.length <= KEPT_BYTES_MAX) idleWriter = writer;
    return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  };
  return { ...method, requestSerialize };
}

// A transactional Kafka producer that begins and commits when a test says so, which kcat cannot do.

import { once } from "node:events";
import { connect } from "node:net";
import { expect } from "@playwright/test";

const INIT_PRODUCER_ID = 22;
const ADD_PARTITIONS_TO_TXN = 24;
const END_TXN = 26;
/** The size, the correlation ID and the throttle time. */
const RESPONSE_HEAD_BYTES = 12;

function integer(value: number, sizeBytes: number): Buffer {
  const bytes = Buffer.alloc(sizeBytes);
  bytes.writeIntBE(value, 0, sizeBytes);
  return bytes;
}

function text(value: string): Buffer {
  return Buffer.concat([integer(Buffer.byteLength(value), 2), Buffer.from(value)]);
}

/** Sends version 1 of a request, and returns the fields of the response. */
async function call(address: string, key: number, fields: Buffer[]): Promise<Buffer> {
  const [host, port] = address.split(":");
  const request = Buffer.concat([integer(key, 2), integer(1, 2), integer(0, 4), text("test"), ...fields]);
  const socket = connect(Number(port), host);
  socket.write(Buffer.concat([integer(request.length, 4), request]));

  let response = Buffer.alloc(0);
  while (response.length < 4 || response.length < 4 + response.readInt32BE(0))
    response = Buffer.concat([response, ...(await once(socket, "data"))]);
  socket.destroy();
  return response.subarray(RESPONSE_HEAD_BYTES);
}

export interface Producer {
  begin(topic: string): Promise<void>;
  commit(): Promise<void>;
}

export async function transactionalProducer(address: string, id: string): Promise<Producer> {
  // The coordinator refuses requests while it starts, and while the last transaction ends.
  const untilAccepted = async (key: number, fields: Buffer[], errorAt: number): Promise<Buffer> => {
    let response: Buffer;
    await expect(async () => {
      response = await call(address, key, [text(id), ...fields]);
      expect(response.subarray(errorAt).readInt16BE(0)).toBe(0);
    }).toPass({ timeout: 60_000 });
    return response;
  };

  const idAndEpoch = (await untilAccepted(INIT_PRODUCER_ID, [integer(600_000, 4)], 0)).subarray(2);
  return {
    begin: async (topic) => {
      const firstPartition = [integer(1, 4), text(topic), integer(1, 4), integer(0, 4)];
      await untilAccepted(ADD_PARTITIONS_TO_TXN, [idAndEpoch, ...firstPartition], -2);
    },
    commit: async () => {
      await untilAccepted(END_TXN, [idAndEpoch, integer(1, 1)], 0);
    },
  };
}

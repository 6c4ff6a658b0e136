import { readdirSync } from "node:fs";
import { toJson } from "@bufbuild/protobuf";
import { createClient } from "@connectrpc/connect";
import { createConnectTransport, createGrpcWebTransport } from "@connectrpc/connect-web";
import { SearchService } from "../../src/gen/mq/v1/search_service_pb";
import { expect, test } from "../fixtures";

async function outcome(transport, method, request = {}) {
  try {
    const called = createClient(method.parent, transport)[method.localName](request);
    const responses = [];
    for await (const response of method.methodKind === "unary" ? [called] : called)
      responses.push(toJson(method.output, response));
    return responses;
  } catch (error) {
    expect(error.metadata.has("mq-reason"), `${method.name}: ${error}`).toBe(true);
    return `${error.message} ${error.metadata.get("mq-reason")} ${error.details.map((it) => it.type.split("/").at(-1))}`;
  }
}

test("Connect's own client gets from each call what grpc-web gets, in both encodings", async ({ cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create t");
  cluster.mqctl("produce t one two");
  const baseUrl = cluster.url;
  const [reference, ...transports] = [
    createGrpcWebTransport({ baseUrl }),
    createConnectTransport({ baseUrl }),
    createConnectTransport({ baseUrl, useBinaryFormat: true }),
  ];
  const generated = new URL("../../src/gen/mq/v1/", import.meta.url);
  const modules = await Promise.all(readdirSync(generated).map((name) => import(`${generated}${name}`)));
  const methods = modules
    .flatMap(Object.values)
    .flatMap((it) => it.methods ?? [])
    .filter((it) => it.methodKind !== "bidi_streaming");
  expect(methods.length).toBeGreaterThan(70);
  // Times and free space change between two calls, so successes are compared by their fields.
  const shape = (result) => (typeof result === "string" ? result : result.map(Object.keys));
  const matches = async (transport) =>
    (await outcome(transport, SearchService.method.search, { topic: "t", filter: "two" })).flatMap(
      (it) => it.matches ?? [],
    );
  for (const transport of transports) {
    for (const method of methods) {
      // A field can appear at any time, for example with the first sample of the statistics.
      const before = shape(await outcome(reference, method));
      const got = shape(await outcome(transport, method));
      const after = shape(await outcome(reference, method));
      expect([before, after], method.name).toContainEqual(got);
    }
    expect(await matches(transport)).toMatchObject([{ record: { offset: "1", value: btoa("two") } }]);
  }
});

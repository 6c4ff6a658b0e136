// The driver's command `obey`. README.md says what each step does.
import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { createRequire } from "node:module";
import { connect } from "node:net";
import { createInterface } from "node:readline";
import {
  Client,
  type ErrorHandler,
  type Job,
  JobFailed,
  type JobHandle,
  type JobStatus,
  MqError,
  Postpone,
  type ReceivedRecord,
  RecordError,
} from "mq-client";
import { Broker } from "mq-client/testing";

// OpenTelemetry is installed after this file is compiled.
const require = createRequire(import.meta.url);
const ambient = new AsyncLocalStorage<boolean>();
const stopping = new AbortController();
let scenarioAddress: string;
let client: Client;
let otherClient: Client;
let latestJob: JobHandle;

export async function obeyScenario(address: string): Promise<never> {
  scenarioAddress = address;
  if (process.env.TRACE) new (require("@opentelemetry/sdk-trace-node").NodeTracerProvider)().register();
  client = new Client({ hooks: process.env.TRACE ? require("mq-client/opentelemetry").tracing() : undefined });
  otherClient = new Client();
  await obey("main");
  process.exit(0);
}

function greet(greeting: string) {
  const [host, port] = scenarioAddress.split(":");
  const socket = connect({ host, port: Number(port), noDelay: true });
  const lines = createInterface(socket);
  // A scenario that ends can reset the connection.
  socket.on("error", () => lines.close());
  socket.write(`${greeting}\n`);
  return { socket, lines };
}

async function obey(greeting: string, job?: Job): Promise<string | undefined> {
  const { socket, lines } = greet(greeting);
  try {
    for await (const line of lines) {
      const [step, ...words] = line.split(" ");
      if (step === "fail") throw new Error(words.join(" "));
      if (step === "postpone") throw new Postpone(Number(words[0]));
      if (step === "return") return words[0].repeat(Number(words[1]));

      const reply = await steps[step](words, job as Job).catch((error) => `failed ${failureText(error)}`);
      socket.write(`${reply ?? "ok"}\n`);
    }
  } finally {
    socket.end();
  }
}

function failureText(error: unknown): string {
  if (error instanceof JobFailed) return `JOB_FAILED ${statusText(error.status)}`;
  if (error instanceof MqError) return error.reason;
  if (error instanceof DOMException && error.name === "TimeoutError") return "TIMEOUT";
  if (error instanceof TypeError || error instanceof RangeError) return "INVALID_REQUEST";
  throw error;
}

const resultText = (result: Buffer | null) => (result === null ? "none" : `=${result}`);

function statusText({ state, offset = -1n, attempt = 0, worker, progress, dueAt, result, error }: JobStatus): string {
  return [state.toUpperCase(), offset, attempt, worker, progress, dueAt?.getTime() ?? 0, resultText(result), error].join("|");
}

const handleOf = (topic: string, name: string, group?: string) => (name === "^" ? latestJob : client.job(topic, name, { group }));

const askScenario: ErrorHandler = async ({ topic, value }, error, failureCount) => {
  const { socket, lines } = greet(`failure ${topic} ${value} ${failureCount} ${error}`);
  const [line] = await once(lines, "line");
  socket.end();

  const [action, argument] = line.split(" ");
  if (action === "retry") return { action, delayMs: Number(argument) };
  if (action === "dead") return { action: "deadLetter", topic: argument };
  return { action };
};

function reportEnd(topic: string, run: Promise<void>): void {
  run.then(
    () => console.log(`ended ${topic}`),
    (error) => {
      const details = error instanceof RecordError ? `${error.partition} ${error.offset} ${error.message}` : error.reason;
      console.log(`ended ${topic} ${details ?? error}`);
    },
  );
}

const subscription = (topic: string) => ({ group: topic, topics: topic, signal: stopping.signal });

const steps: Record<string, (words: string[], job: Job) => Promise<unknown>> = {
  async caller() {
    const start = () => ambient.run(true, obey, "caller");
    if (!process.env.TRACE) void start();
    else require("@opentelemetry/api").trace.getTracer("driver").startActiveSpan("caller", { root: true }, start);
  },

  async send([topic, value, how]) {
    const record = { value };
    if (how === "wait") await client.send(topic, record);
    if (how === "callback") await new Promise((resolve, reject) => client.send(topic, record).then(resolve, reject));
    if (how === "forget") client.send(topic, record);
    if (how === "success") client.send(topic, record).then(() => {});
    if (how === "other") otherClient.send(topic, record);
    if (how === "once") await client.sendOnce(value, topic, record);
    if (how === "atomic") await client.sendAtomic([{ topic, record }]);
  },

  async once([topic, key, value, delayMs]) {
    const { positions, isRepeat } = await client.sendOnce(key, topic, { value }, { delayMs: Number(delayMs) || undefined });
    return `${positions[0].partition} ${positions[0].offset} ${isRepeat}`;
  },

  async bytes([topic]) {
    const { buffer } = Uint8Array.of(9, 9, 9, 9, 1, 2, 3, 4, 9, 9, 9, 9);
    const values = [
      Buffer.from(buffer, 4, 4),
      new Uint8Array(buffer, 4, 4),
      new Uint8ClampedArray(buffer, 4, 4),
      new Int16Array(buffer, 4, 2),
      new Float32Array(buffer, 4, 1),
      new DataView(buffer, 4, 4),
      buffer.slice(4, 8) as unknown as Uint8Array,
    ];
    const outcomes = await Promise.allSettled(values.map((value) => client.send(topic, { value })));
    return outcomes.filter(({ status }) => status === "fulfilled").length;
  },

  async work([topic, ...numbers]) {
    const [concurrency, holdMs, stopTimeoutMs] = numbers.map((word) => Number(word) || undefined);
    const handler = (job: Job) => obey(`job ${topic} ${job.value} ${job.attempt} ${job.fenceEpoch} ${job.fenceNumber}`, job);
    reportEnd(topic, client.work({ ...subscription(topic), concurrency, holdMs, stopTimeoutMs }, handler));
  },

  async consume([topic, ask]) {
    const handler = ({ value }: ReceivedRecord) => obey(`record ${topic} ${value}`);
    const consumer = await client.consume(subscription(topic));
    reportEnd(topic, consumer.run(handler, ask ? askScenario : undefined));
  },

  async process([topic, output]) {
    const result = ({ value }: ReceivedRecord) => ({ topic: output, record: { value: Buffer.alloc(Number(String(value))) } });
    const run = client.process(subscription(topic), (records) => records.map(result));
    reportEnd(topic, run);
  },

  async signal(_, { signal }) {
    if (!signal.aborted) await once(signal, "abort");
    return signal.reason.kind;
  },

  async enqueue([topic, id, value, delayMs, replace]) {
    const options = { id: id === "-" ? undefined : id, delayMs: Number(delayMs) || undefined, replace: replace !== undefined };
    latestJob = await client.enqueue(topic, { value }, options);
    return `${latestJob.partition} ${latestJob.offset} ${latestJob.existed}`;
  },

  async calls([topic, count]) {
    const values = Array.from({ length: Number(count) }, (_, index) => String(index));
    const results = await Promise.all(values.map((value) => client.call(topic, { value }, { timeoutMs: 60_000 })));
    return results.filter((result, index) => String(result) === values[index]).length;
  },

  async echo([topic]) {
    const run = client.work({ ...subscription(topic), concurrency: 4 }, (job) => job.value);
    reportEnd(topic, run);
  },

  status: async ([topic, name, group]) => statusText(await handleOf(topic, name, group).status()),
  wait: async ([topic, name, ms]) => statusText(await handleOf(topic, name).wait({ timeoutMs: Number(ms) })),
  result: async ([topic, name, ms]) => resultText(await handleOf(topic, name).result({ timeoutMs: Number(ms) })),
  call: async ([topic, value, ms]) => resultText(await client.call(topic, { value }, { timeoutMs: Number(ms) })),
  cancel: async ([topic, name]) => handleOf(topic, name).cancel(),
  reschedule: async ([topic, name, ms]) => handleOf(topic, name).reschedule({ delayMs: Number(ms) }),
  id: async (_, job) => job.id ?? "-",
  progress: async ([text], job) => job.progress(text),
  ambient: async () => (ambient.getStore() ? "set" : "unset"),
  flush: () => client.flush(),
  close: () => client.close().finally(() => otherClient.close()),
  trace: async () => require("@opentelemetry/api").trace.getActiveSpan()?.spanContext().traceId ?? "none",
  broker: async () => (await Broker.start()).address,
  stop: async () => stopping.abort(),
  extend: ([holdMs], job) => job.extend(Number(holdMs)),
};

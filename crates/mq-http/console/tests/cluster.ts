// Real brokers on loopback, and mqctl to check what the console has done to them.

import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { resolve } from "node:path";
import { fileURLToPath } from "node:url";

export const ROOT = fileURLToPath(new URL("../../../..", import.meta.url));
export const TARGET = resolve(ROOT, process.env.CARGO_TARGET_DIR ?? "target");
export const PROGRAMS = resolve(ROOT, process.env.MQ_BIN_DIR ?? `${TARGET}/debug`);
export const PASSWORD = "correct hörse";

export function findProgram(name: string) {
  return process.env.PATH?.split(":")
    .map((directory) => `${directory}/${name}`)
    .find(existsSync);
}

// Below the ports that the system gives to outgoing connections, which could take one before its broker listens.
let nextPort = 20_000 + (process.pid % 100) * 100;

async function freeAddress() {
  for (let attempt = 0; attempt < 100; attempt++) {
    const port = nextPort++;
    const server = createServer().listen(port, "127.0.0.1");
    if (await once(server, "listening").catch(() => false))
      return once(server.close(), "close").then(() => `127.0.0.1:${port}`);
  }
  throw new Error("no port is free");
}

/** Waits until a program prints what the pattern captures. */
export function printed(child: ChildProcess, pattern: RegExp) {
  let text = "";
  return new Promise<string>((resolve, reject) => {
    child.once("exit", () => reject(new Error(`${child.spawnfile} has ended: ${text}`)));
    child.stdout.on("data", (chunk) => {
      text += chunk;
      if (pattern.test(text)) resolve(text.match(pattern)[1]);
    });
  });
}

export async function end(child: ChildProcess, signal: NodeJS.Signals = "SIGKILL") {
  if (child.kill(signal)) await once(child, "exit");
}

export class Cluster {
  directory: string;
  brokers: { listen: Record<string, string>; child?: ChildProcess; url?: string }[] = [];
  private children: ChildProcess[] = [];
  private options = { count: 1, tls: false, enforced: false, environment: {} };

  /** The console of broker 1, as its ready line names it. */
  get url() {
    return this.brokers[0].url;
  }

  async start(options = {}) {
    const { count, tls, enforced } = Object.assign(this.options, options);
    mkdirSync(`${TARGET}/tmp`, { recursive: true });
    this.directory = mkdtempSync(`${TARGET}/tmp/console-`);
    writeFileSync(`${this.directory}/password`, PASSWORD, { mode: 0o600 });
    for (let id = 1; id <= count; id++) {
      const listen = {};
      for (const name of ["grpc", "peer", "admin", "kafka", "amqp"]) listen[name] = await freeAddress();
      this.brokers.push({ listen });
    }
    if (tls)
      execFileSync(
        `${PROGRAMS}/mqctl`,
        ["generate", "certs", "certs", "--brokers", "mq1,mq2,mq3", "--hosts", "127.0.0.1"],
        { cwd: this.directory, env: {}, stdio: "pipe" },
      );
    await Promise.all(this.brokers.map((_, index) => this.startBroker(index + 1)));
    if (!enforced) return;
    this.mqctl("user create admin --role admin --new-password-file password");
  }

  async startBroker(id: number) {
    const broker = this.brokers[id - 1];
    const args = [
      "--broker-id",
      `${id}`,
      "--data-dir",
      `${id}`,
      ...Object.entries(broker.listen).flatMap(([name, address]) => [`--${name}-listen`, address]),
    ];
    if (this.brokers.length > 1) args.push("--seeds", this.brokers.map((it) => it.listen.peer).join());
    if (this.options.tls) args.push("--tls-dir", `certs/mq${id}`);
    const log = `${this.directory}/${id}.log`;
    const env = { MQ__LIMITS__DISK_BALLAST_BYTES: "0", ...this.options.environment };
    broker.child = this.spawn(`${PROGRAMS}/mqd`, args, { env, stdio: ["ignore", "pipe", openSync(log, "a")] });
    broker.url = await printed(broker.child, /console (\S+)\n/).catch(() =>
      Promise.reject(new Error(readFileSync(log, "utf8"))),
    );
  }

  /** Starts a program that ends with the cluster. */
  spawn(program: string, args: string[], options = {}) {
    this.children.push(
      spawn(program, args, { cwd: this.directory, env: {}, stdio: ["pipe", "ignore", "ignore"], ...options }),
    );
    return this.children.at(-1);
  }

  spawnMqctl(line: string, ...more: string[]) {
    return this.spawn(`${PROGRAMS}/mqctl`, ["--local", "1", ...line.split(" "), ...more]);
  }

  /** Runs mqctl as an administrator at broker 1, with the words of `line` and then `more`. */
  mqctl(line: string, ...more: string[]) {
    return execFileSync(`${PROGRAMS}/mqctl`, ["--local", "1", ...line.split(" "), ...more], {
      cwd: this.directory,
      env: {},
      encoding: "utf8",
      stdio: "pipe",
      timeout: 300_000,
      maxBuffer: 1 << 28,
    });
  }

  json(line: string) {
    return JSON.parse(this.mqctl(`${line} -o json`));
  }

  produce(topic: string, records: object[]) {
    writeFileSync(`${this.directory}/records`, records.map((record) => JSON.stringify(record)).join("\n"));
    this.mqctl(`produce ${topic} -f json --file records`);
  }

  /** Calls the HTTP API as an administrator. */
  post(path: string, body = {}) {
    const args = [
      "-q",
      "-sS",
      "--fail-with-body",
      "--unix-socket",
      "1/admin.sock",
      "--json",
      JSON.stringify(body),
      `http://localhost/${path}`,
    ];
    return JSON.parse(execFileSync(findProgram("curl"), args, { cwd: this.directory, env: {}, encoding: "utf8" }));
  }

  /** Makes the next record of a queue a dead letter. */
  reject(queue: string, reason: string) {
    const { records } = this.post(`v1/queues/${queue}/pull?wait_ms=60000`);
    this.post(`v1/queues/${queue}/ack`, { reject: [records[0].lock_token], reason });
  }

  /** Makes the next `count` records of a queue dead letters. */
  rejectAll(topic: string, group: string, count: number, reason: string): void {
    for (let left = count; left > 0;) {
      const { records } = this.post(`v1/queues/${topic}/${group}/pull?wait_ms=60000&limit=${Math.min(left, 500)}`);
      if (records.length === 0) throw new Error(`${left} records were not delivered`);
      this.post(`v1/queues/${topic}/${group}/ack`, { reject: records.map((it) => it.lock_token), reason });
      left -= records.length;
    }
  }

  async stop() {
    await Promise.all(this.children.map((child) => end(child)));
    if (this.directory) rmSync(this.directory, { recursive: true });
  }
}

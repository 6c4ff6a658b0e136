/** A throwaway broker for tests. */

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, open, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { required } from "./records.js";

const ANY_PORT = "127.0.0.1:0";
const START_TIMEOUT_MS = 60_000;

/** An mqd process with free loopback ports and a temporary directory. */
export class Broker {
  #address = ANY_PORT;
  #process: ChildProcess | undefined;

  private constructor(
    private readonly directory: string,
    private readonly environment: NodeJS.ProcessEnv,
  ) {}

  /** Runs the program named in the variable MQD, or `mqd` from the PATH. `configs` has broker settings by their keys. */
  static async start(configs: Record<string, string> = {}): Promise<Broker> {
    // Inherited settings could make the broker join a real cluster, or write to a real object store.
    const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith("MQ_"));
    const settings = Object.entries(configs).map(([key, value]) => [`MQ__${key.toUpperCase().replaceAll(".", "__")}`, value]);
    const broker = new Broker(await mkdtemp(join(tmpdir(), "mqd-")), Object.fromEntries([...inherited, ...settings]));
    try {
      await broker.#start();
    } catch (error) {
      await broker.close();
      throw error;
    }
    return broker;
  }

  /** The host and port of the gRPC API. */
  get address(): string {
    return this.#address;
  }

  /** Stops the broker cleanly, and starts it with the same data and address. */
  async restart(): Promise<void> {
    await this.#stop("SIGTERM");
    await this.#start();
  }

  /** Ends the broker, and deletes its data. */
  async close(): Promise<void> {
    await this.#stop("SIGKILL");
    await rm(this.directory, { recursive: true, force: true });
  }

  async #start(): Promise<void> {
    const logPath = join(this.directory, "log");
    const log = await open(logPath, "w");
    const listeners = ["--grpc-listen", this.#address, "--peer-listen", ANY_PORT, "--admin-listen", ANY_PORT];
    const child = spawn(process.env.MQD || "mqd", ["--data-dir", join(this.directory, "data"), ...listeners], {
      // The kernel closes the pipe when this process ends, even after SIGKILL, and the broker then stops.
      env: { ...this.environment, MQ_EXIT_WITH_STDIN: "1" },
      stdio: ["pipe", "pipe", log.fd],
    });
    try {
      await once(child, "spawn");
    } catch (cause) {
      throw new Error("cannot start mqd; put it on the PATH, or its path in the variable MQD", { cause });
    } finally {
      void log.close();
    }
    this.#process = child;

    const giveUp = setTimeout(() => child.kill("SIGKILL"), START_TIMEOUT_MS).unref();
    for await (const line of createInterface(required(child.stdout ?? undefined))) {
      const ready = /is ready: gRPC (127\.0\.0\.1:\d+)/.exec(line);
      if (ready !== null) {
        clearTimeout(giveUp);
        this.#address = ready[1];
        return;
      }
    }
    throw new Error(`mqd has not become ready; its output:\n${await readFile(logPath, "utf8")}`);
  }

  async #stop(signal: NodeJS.Signals): Promise<void> {
    if (this.#process?.kill(signal)) await once(this.#process, "exit");
    this.#process = undefined;
  }
}

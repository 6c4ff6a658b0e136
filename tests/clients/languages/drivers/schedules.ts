// The command `schedules` of the Node.js driver.
import { createInterface } from "node:readline";
import { type Client, MqError, type Schedule, type ScheduleInfo } from "mq-client";

const epochMs = (time: Date | undefined) => time?.getTime() ?? 0;

function describe({ name, paused, everyMs = 0, value, nextTime, lastRun }: ScheduleInfo): string {
  return [name, paused, everyMs, value, epochMs(nextTime), epochMs(lastRun?.time), lastRun?.offset ?? 0].join(" ");
}

export async function manageSchedules(client: Client, topic: string): Promise<void> {
  async function set(name: string, timing: Partial<Schedule>): Promise<string> {
    const change = await client.setSchedule({ name, topic, key: "k", value: "tick", headers: { origin: "driver" }, ...timing });
    return `${change.created} ${change.changed} ${epochMs(change.nextTime)}`;
  }

  const steps: Record<string, (...words: string[]) => Promise<unknown>> = {
    cron: (name, zone, ...fields) => set(name, { cron: fields.join(" "), zone, skipMissed: true }),
    every: (name, interval) => set(name, { everyMs: Number(interval), skipIfUnfinished: true }),
    list: async () => (await client.listSchedules(topic)).map(describe).join(", "),
    pause: (name) => client.pauseSchedule(name),
    resume: (name) => client.resumeSchedule(name),
    run: (name) => client.runSchedule(name).then((at) => `${at.topic} ${at.partition} ${at.offset}`),
    delete: (name) => client.deleteSchedule(name),
  };

  for await (const line of createInterface(process.stdin)) {
    const [step, ...words] = line.split(" ");
    try {
      console.log(String((await steps[step](...words)) ?? "ok"));
    } catch (error) {
      if (!(error instanceof MqError || error instanceof RangeError)) throw error;
      console.log(`error ${error instanceof MqError ? error.reason : "INVALID_REQUEST"}`);
    }
  }
}

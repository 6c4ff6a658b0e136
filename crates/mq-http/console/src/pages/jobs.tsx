// Looks up a job by its ID, and shows its status and result.

import type { ComponentChildren, VNode } from "preact";
import { api } from "../api";
import { flag, mqctl } from "../command";
import { timeToSecond, word } from "../format";
import { JobState, type JobStatus } from "../gen/mq/v1/job_service_pb";
import { usePoll } from "../poll";
import { Value } from "../records/detail";
import { href, param, setParams } from "../router";
import { onSubmit, ParamInput } from "../ui/controls";
import { Badge, Card, Page, type Tone } from "../ui/layout";
import { Empty, Loaded } from "../ui/states";

interface JobName {
  topic: string;
  id: string;
  group: string;
}

function toneOf({ state, error }: JobStatus): Tone {
  switch (state) {
    case JobState.WAITING:
    case JobState.DELAYED:
    case JobState.RUNNING:
      return "plain";
    case JobState.SUCCEEDED:
      return error ? "warn" : "good";
    case JobState.DEAD:
      return "bad";
    default:
      return "warn";
  }
}

function Status({ topic, status }: { topic: string; status: JobStatus }): VNode {
  const { partition, offset } = status;
  const facts: Record<string, ComponentChildren> = {
    State: <Badge tone={toneOf(status)}>{word(JobState[status.state])}</Badge>,
    Record: offset >= 0n && (
      <a href={href(["topics", topic], { record: `${partition}/${offset}` })}>
        partition {partition}, offset {String(offset)}
      </a>
    ),
    Attempt: status.attempt,
    Worker: status.worker,
    Progress: status.progress,
    Due: status.dueAt && timeToSecond(status.dueAt),
    Ended: status.endedAt && timeToSecond(status.endedAt),
    Error: status.error,
  };
  const known = Object.entries(facts).filter(([, value]) => value);
  return (
    <div class="stack">
      <dl class="facts">
        {known.map(([label, value]) => (
          <div key={label}>
            <dt>{label}</dt>
            <dd>{value}</dd>
          </div>
        ))}
      </dl>
      {status.result && <Value title="Result" value={status.result} fileName={`result-${offset}.bin`} />}
    </div>
  );
}

function Job({ job }: { job: JobName }): VNode {
  const polled = usePoll((options) => api.job.getJob({ job }, options), []);
  return (
    <Loaded polled={polled}>
      {({ status }) =>
        status && status.state !== JobState.UNKNOWN ? (
          <Status topic={job.topic} status={status} />
        ) : (
          <Empty title="Unknown job" command={mqctl("job status", job.topic, job.id, flag("--queue", job.group))}>
            No job has this ID, or its outcome is no longer kept (outcome.ttl.ms).
          </Empty>
        )
      }
    </Loaded>
  );
}

export function Jobs(): VNode {
  // Spaces can be part of an ID, so it is not trimmed.
  const job = { topic: param("topic").trim(), id: param("id"), group: param("queue").trim() };
  return (
    <Page title="Jobs" detail="Times are shown in your time zone">
      <Card>
        <form
          class="bar"
          onSubmit={onSubmit((field) => setParams({ topic: field("topic"), id: field("id"), queue: field("queue") }))}
        >
          <ParamInput name="topic" label="Topic" />
          <ParamInput name="id" label="Job ID" class="grows mono" />
          <ParamInput name="queue" label="Queue" placeholder="Queue (optional)" />
          <button type="submit" class="primary">
            Look up
          </button>
        </form>
        {job.topic && job.id ? (
          <Job key={JSON.stringify(job)} job={job} />
        ) : (
          <Empty title="Enter a topic and a job ID">If the topic has several queues, also enter a queue's group.</Empty>
        )}
      </Card>
    </Page>
  );
}

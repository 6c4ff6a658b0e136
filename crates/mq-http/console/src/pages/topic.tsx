// One topic. Changes carry its id, so that an old tab cannot change a new topic of the same name.

import { type CallOptions, Code, ConnectError } from "@connectrpc/connect";
import type { VNode } from "preact";
import { useRef } from "preact/hooks";
import { allSucceeded, api } from "../api";
import { flag, mqctl } from "../command";
import { counted, offset } from "../format";
import { ConfigScope, type DeletedRecords, type Topic as Described } from "../gen/mq/v1/admin_service_pb";
import { usePoll } from "../poll";
import { POSITIONS, parsePosition, positionWord } from "../position";
import { Records } from "../records/view";
import { go, numberParam, setParams } from "../router";
import { Action, propose } from "../ui/change";
import { Configs } from "../ui/configs";
import { Findings } from "../ui/findings";
import { Card, Dialog, Page, Tabs } from "../ui/layout";
import { Plots, SpanChoice } from "../ui/plots";
import { asPreviewed } from "../ui/previewed";
import { Loaded } from "../ui/states";
import { Table } from "../ui/table";
import { GroupList } from "./groups";
import { Partitions } from "./partitions";
import { QueueList } from "./queues";
import { restoreTopic } from "./topics";

/** By ListTopics, because DescribeTopic asks about every partition. With `known`, it must still be that topic. */
async function findTopic(name: string, known: Described | undefined, options?: CallOptions): Promise<Described> {
  const [topic] = (await api.admin.listTopics({ namePattern: name.replace(/[\\.+*?()|[\]{}^$]/g, "\\$&") }, options))
    .topics;
  if (topic && (!known || known.topicId.join() === topic.topicId.join())) return topic;
  const message = topic
    ? `${name} was deleted and created again. Reload the page to see the new topic.`
    : `There is no topic “${name}”.`;
  throw new ConnectError(message, Code.NotFound, { "mq-reason": "UNKNOWN_TOPIC" });
}

function addPartitions({ name, topicId, partitionCount }: Described): void {
  propose({
    title: `Add partitions to ${name}`,
    action: "Add",
    confirmName: name,
    text: "Keys are then redistributed, so a key’s new records may be read before its old ones.",
    fields: { total: { label: "New total", kind: "number", value: String(partitionCount + 1), isRequired: true } },
    command: ({ total }) => mqctl("topic alter", name, flag("--partitions", total)),
    run: ({ total }, validateOnly) =>
      api.admin.addPartitions({ topic: name, topicId, partitionCount: Number(total), validateOnly }),
    done: ({ topic }) => `${name} has ${topic?.partitionCount} partitions.`,
  });
}

function trim({ name, topicId, partitionCount }: Described): void {
  propose<"to" | "partition", DeletedRecords[]>({
    title: `Trim ${name}`,
    action: "Trim",
    confirmName: name,
    fields: {
      to: { label: "Delete all records before", kind: "position", hint: POSITIONS, isRequired: true },
      partition: { label: "Partition", kind: "number", hint: "Leave empty for all partitions." },
    },
    command: ({ to, partition }) =>
      mqctl("topic trim", name, flag("--to", positionWord(parsePosition(to))), flag("--partition", partition)),
    run: asPreviewed(
      async ({ to, partition }) => {
        const spec = parsePosition(to);
        const numbers = partition ? [Number(partition)] : [...Array(partitionCount).keys()];
        const partitions = numbers.map((partition) => ({ topicPartition: { topic: name, topicId, partition }, spec }));
        return allSucceeded((await api.admin.deleteRecords({ partitions, validateOnly: true })).partitions);
      },
      async (shown) => {
        const partitions = shown.map((it) => ({
          topicPartition: { topic: name, topicId, partition: it.topicPartition?.partition },
          spec: { spec: { case: "offset" as const, value: it.logStartOffset } },
        }));
        return allSucceeded((await api.admin.deleteRecords({ partitions })).partitions);
      },
    ),
    preview: (rows) => (
      <Card>
        <Table
          rows={rows}
          pageRows={6}
          columns={[
            { title: "Partition", cell: (it) => it.topicPartition?.partition },
            { title: "New start offset", style: "number", cell: (it) => offset(it.logStartOffset) },
          ]}
        />
      </Card>
    ),
    done: () => `Trimmed ${name}.`,
  });
}

/** Asks for the name, because a broker may keep no trash. */
function deleteTopic(topic: Described): void {
  propose({
    title: `Delete ${topic.name}`,
    action: "Delete",
    confirmName: topic.name,
    lasting: "After the grace period, this",
    text: "Its clients fail immediately. The topic goes to the trash, where it can be restored for a grace period.",
    command: () => mqctl("topic delete", topic.name),
    run: (_, validateOnly) => api.admin.deleteTopic({ topic: topic.name, topicId: topic.topicId, validateOnly }),
    done: () => `Moved ${topic.name} to the trash.`,
    after: () => go(["topics"]),
    undo: () => restoreTopic(topic),
  });
}

function TopicConfigs({ topic }: { topic: Described }): VNode {
  const subject = { scope: ConfigScope.TOPIC, name: topic.name };
  const polled = usePoll((options) => api.admin.describeConfigs(subject, options), []);
  return (
    <Loaded polled={polled}>
      {({ configs }) => (
        <Configs
          configs={configs}
          kind="topic"
          names={[topic.name]}
          alter={(change, validateOnly) =>
            api.admin.alterConfigs({ ...subject, ...change, topicId: topic.topicId, validateOnly })
          }
        />
      )}
    </Loaded>
  );
}

function Explanation({ topic, partition }: { topic: string; partition: number }): VNode {
  const polled = usePoll(
    (options) => api.cluster.explain({ subject: { case: "topicPartition", value: { topic, partition } } }, options),
    [partition],
  );
  return (
    <Dialog title={`Explain ${topic}/${partition}`} onClose={() => setParams({ explain: "" })}>
      <div class="stack">
        <Findings polled={polled} allClear="Nothing is blocking this partition." />
      </div>
    </Dialog>
  );
}

export function Topic({ name }: { name: string }): VNode {
  const known = useRef<Described | undefined>(undefined);
  const polled = usePoll((options) => findTopic(name, known.current, options), []);
  const heldBack = usePoll((options) => api.transaction.explainHeldBack({ topic: name }, options), [], 10_000);
  const [topic, explained] = [polled.data, numberParam("explain")];
  known.current ??= topic;
  return (
    <Page
      section="Topics"
      title={name}
      detail={topic && `${counted(topic.partitionCount, "partition")}, replication factor ${topic.replicationFactor}`}
      actions={
        topic && (
          <>
            <Action label="Add partitions" onClick={() => addPartitions(topic)} />
            <Action label="Trim" onClick={() => trim(topic)} />
            <Action label="Delete" onClick={() => deleteTopic(topic)} />
          </>
        )
      }
    >
      <Findings polled={{ data: heldBack.data }} />
      <Loaded polled={polled}>
        {(topic) => (
          <Tabs
            tabs={{
              Records: <Records topic={topic} />,
              Partitions: (
                <>
                  <div class="actions">
                    <SpanChoice />
                  </div>
                  <Plots titles={["Throughput", "Records written"]} topic={name} />
                  <Card>
                    <Partitions filter={{ topics: [name] }} />
                  </Card>
                </>
              ),
              Groups: <GroupList topic={name} />,
              Queues: <QueueList topic={name} />,
              Configs: <TopicConfigs topic={topic} />,
            }}
          />
        )}
      </Loaded>
      {explained !== undefined && <Explanation topic={name} partition={explained} />}
    </Page>
  );
}

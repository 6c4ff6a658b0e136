// The overview: what is wrong, how the cluster has done lately, and where the load and the lag are.

import { Code } from "@connectrpc/connect";
import type { VNode } from "preact";
import { api } from "../api";
import { bytes, count, duration } from "../format";
import { BrokerState } from "../gen/mq/v1/cluster_service_pb";
import { usePoll } from "../poll";
import { href } from "../router";
import { Findings } from "../ui/findings";
import { Badge, Card, Page, Tiles } from "../ui/layout";
import { Plots, SpanChoice } from "../ui/plots";
import { Loaded, Notice } from "../ui/states";
import { type Column, Table } from "../ui/table";
import { GROUP_COLUMNS, NoGroups } from "./groups";
import { NoTopics, TOPIC_COLUMNS } from "./topics";

function top(sortBy: string): { page: { sortBy: string; descending: boolean; pageSize: number } } {
  return { page: { sortBy, descending: true, pageSize: 5 } };
}

function only<Row>(columns: Column<Row>[], ...fields: string[]): Column<Row>[] {
  return columns.filter(({ sortBy = "" }) => fields.includes(sortBy));
}

/** Nothing for a cluster that has never used its store. The findings name the cause of a problem. */
function Backups(): VNode | null {
  const status = usePoll((options) => api.backup.describeBackups({}, options), []).data;
  if (!status?.archiveId) return null;
  const { lastBackupAtMs, everyMs, waitingBytes, problems, onBrokerDisk } = status;
  const sound = onBrokerDisk ? <Badge tone="warn">on the broker’s disk</Badge> : <Badge tone="good">healthy</Badge>;
  return (
    <Tiles
      tiles={{
        "Last backup": lastBackupAtMs ? `${duration(Math.max(0, Date.now() - Number(lastBackupAtMs)))} ago` : "none",
        Schedule: everyMs ? `every ${duration(everyMs)}` : "off",
        "Waiting for upload": bytes(waitingBytes),
        Store: problems.length > 0 ? <Badge tone="bad">has problems</Badge> : sound,
      }}
    />
  );
}

/** Nothing unless the cluster is a standby. */
function Standby(): VNode | null {
  const status = usePoll((options) => api.backup.describeStandby({}, options), []).data;
  if (!status?.standby) return null;
  const { lagMs, applied, promoting, work } = status;
  const sound = <Badge tone="good">{promoting ? "being promoted" : "following"}</Badge>;
  return (
    <Tiles
      tiles={{
        Standby: work?.stuck ? <Badge tone="bad">has problems</Badge> : sound,
        "Lag behind the primary": lagMs === undefined ? "initial sync" : duration(lagMs),
        "Applied backup": applied ? String(applied.number) : "none",
      }}
    />
  );
}

export function Overview(): VNode {
  const brokers = usePoll((options) => api.cluster.describeCluster({}, options), []).data?.brokers;
  const health = usePoll((options) => api.cluster.checkHealth({}, options), []);
  const topics = usePoll(
    (options) => api.stats.listTopicStats({ ...top("bytes_in_per_second"), withoutGroups: true }, options),
    [],
  );
  const groups = usePoll((options) => api.stats.listGroupStats(top("lag_ms"), options), []);
  const queues = usePoll((options) => api.stats.listQueueStats(top("dead_count"), options), []).data;
  const link = (section: string, text: string, sort?: string): VNode => <a href={href([section], { sort })}>{text}</a>;
  const isHidden = health.failure?.code === Code.PermissionDenied;
  return (
    <Page title="Overview" actions={!isHidden && <SpanChoice />}>
      {isHidden ? (
        <Notice tone="plain">
          This page shows what your ACLs let you see. Cluster health and charts require permission to describe the
          cluster.
        </Notice>
      ) : (
        <Findings polled={health} allClear="Healthy: the brokers report no problems." />
      )}
      <Tiles
        tiles={{
          "Brokers up":
            brokers &&
            link("brokers", `${brokers.filter((it) => it.state === BrokerState.UP).length} of ${brokers.length}`),
          Topics: topics.data && link("topics", count(topics.data.totalCount)),
          Partitions: topics.data && link("topics", count(topics.data.total?.partitionCount), "-partition_count"),
          Stored: topics.data && link("topics", bytes(topics.data.total?.sizeBytes), "-size_bytes"),
          Groups: groups.data && link("groups", count(groups.data.totalCount)),
          "Dead letters": queues && link("queues", count(queues.total?.deadCount), "-dead_count"),
        }}
      />
      {health.data && <Standby />}
      {health.data && <Backups />}
      <Plots titles={["Throughput", "Records written", "Commit latency", "Lag", "Queued records", "Free disk space"]} />
      <div class="pair">
        <Card title="Busiest topics" actions={link("topics", "All topics")}>
          <Loaded polled={topics}>
            {({ topics }) => (
              <Table
                rows={topics}
                columns={only(TOPIC_COLUMNS, "name", "size_bytes", "records_in_rate", "bytes_in_per_second")}
                empty={<NoTopics />}
              />
            )}
          </Loaded>
        </Card>
        <Card title="Groups with the most lag" actions={link("groups", "All groups")}>
          <Loaded polled={groups}>
            {({ groups }) => (
              <Table
                rows={groups}
                columns={only(GROUP_COLUMNS, "name", "lag_ms", "lag_records", "member_count")}
                empty={<NoGroups />}
              />
            )}
          </Loaded>
        </Card>
      </div>
    </Page>
  );
}

// AMQP's routing as a graph, and the changes of it. A routing key lights up its path, without a message.

import type { CallOptions } from "@connectrpc/connect";
import type { VNode } from "preact";
import { api } from "../api";
import { counted } from "../format";
import type { Binding, Exchange } from "../gen/mq/v1/exchange_service_pb";
import { usePoll } from "../poll";
import { param, setParams } from "../router";
import { createExchange, declareQueue, deleteExchange, publish, setBinding } from "../routing/changes";
import { Graph } from "../routing/graph";
import { createHost, deleteHost, Policies } from "../routing/hosts";
import { type Edge, edgeOf, loadTopology, PAGE_SIZE } from "../routing/topology";
import { Action } from "../ui/change";
import { onSubmit, ParamInput, ParamSelect } from "../ui/controls";
import { Badge, Card, Page } from "../ui/layout";
import { Empty, Loaded, Notice } from "../ui/states";
import { type Column, PagedTable, Table } from "../ui/table";

/** The route follows what is typed. `trace` asks for that of a message with neither a key nor headers. */
const TRACE_PARAMS = ["trace", "key", "headers"];
const INTERVAL_MS = 10_000;
const NAMED_QUEUES_MAX = 8;
const HEADERS_EXAMPLE = '{"region": "eu", "size": 3}';

const COLUMNS: Column<Edge>[] = [
  { title: "From", cell: (it) => it.from.name },
  {
    title: "To",
    cell: (it) => (
      <>
        {it.to.name || "(default)"} <span class="muted minor">{it.to.isExchange ? "exchange" : "queue"}</span>
      </>
    ),
  },
  {
    title: "Condition",
    style: "mono fill",
    cell: (it) => (it.kind === "binding" ? it.label || "–" : <Badge>{it.kind}</Badge>),
  },
];

function bindingColumns(host: string): Column<Binding>[] {
  const unbind = (it: Binding): VNode => (
    <Action label="Unbind" subject={it.destination} onClick={() => setBinding(host, it.source, it)} />
  );
  const shown = COLUMNS.map((column) => ({ ...column, cell: (it: Binding) => column.cell(edgeOf(it)) }));
  return [...shown, { title: "", cell: unbind }];
}

/** The typed headers as the properties of a message. The broker reads them alike for a trace and for Publish. */
function typedProperties(): string {
  const headers = param("headers").trim();
  return headers && `{"headers": ${headers}}`;
}

function ExchangeActions({ virtualHost, name }: Exchange): VNode {
  return (
    <>
      <Action label="Bind" subject={name} onClick={() => setBinding(virtualHost, name)} />
      <Action
        label="Publish"
        subject={name}
        onClick={() => publish(virtualHost, name, param("key"), typedProperties())}
      />
      {!name.startsWith("amq.") && (
        <Action label="Delete" subject={name} onClick={() => deleteExchange(virtualHost, name)} />
      )}
    </>
  );
}

/** All but the default exchanges, those that clients have declared first. */
async function listExchanges(options: CallOptions): Promise<Exchange[]> {
  const all: Exchange[] = [];
  let pageToken = "";
  do {
    const page = await api.exchange.listExchanges({ pageSize: PAGE_SIZE, pageToken }, options);
    all.push(...page.exchanges.filter((it) => it.name));
    pageToken = page.nextPageToken;
  } while (pageToken);
  return all.sort((one, other) => Number(one.name.startsWith("amq.")) - Number(other.name.startsWith("amq.")));
}

interface Traced {
  edges: Edge[];
  hasMore: boolean;
}

async function trace({ virtualHost, name }: Exchange, options: CallOptions): Promise<Traced> {
  if (!/^\s*(\{|$)/.test(param("headers"))) throw new Error(`Enter the headers as JSON, such as ${HEADERS_EXAMPLE}.`);
  const page = await api.exchange.traceRoute(
    { virtualHost, exchange: name, routingKey: param("key"), properties: typedProperties(), pageSize: PAGE_SIZE },
    options,
  );
  return { edges: page.bindings.map(edgeOf), hasMore: page.nextPageToken !== "" };
}

function Reached({ edges, hasMore }: Traced): VNode {
  const queues = [...new Set(edges.filter((edge) => !edge.to.isExchange).map((edge) => edge.to.name))];
  if (queues.length === 0 && !hasMore)
    return <Notice tone="warn">This message would reach no queue that you can see.</Notice>;
  return (
    <Notice tone="good">
      This message would reach {hasMore && "at least "}
      {counted(queues.length, "queue")}: {queues.slice(0, NAMED_QUEUES_MAX).join(", ")}
      {queues.length > NAMED_QUEUES_MAX && ", …"}
    </Notice>
  );
}

function Host({ host, exchanges }: { host: string; exchanges: Exchange[] }): VNode {
  const chosen = exchanges.find((it) => it.name === param("exchange"));
  const polled = usePoll(
    (options) => loadTopology(host, chosen ? [chosen] : exchanges, options),
    [chosen?.name],
    INTERVAL_MS,
  );
  const traced = usePoll(
    async (options) => (chosen && TRACE_PARAMS.some(param) ? trace(chosen, options) : null),
    ["exchange", ...TRACE_PARAMS].map(param),
    INTERVAL_MS,
  );
  const route = traced.isStale ? undefined : traced.data;
  const empty = (
    <Empty title="No bindings yet" command={chosen ? undefined : "mqd --amqp-listen 127.0.0.1:5672"}>
      RabbitMQ clients declare exchanges, queues and bindings on the AMQP port.
    </Empty>
  );
  return (
    <>
      <Card>
        <form
          class="bar"
          onSubmit={onSubmit((field) => setParams({ trace: 1, key: field("key"), headers: field("headers") }))}
        >
          <ParamSelect
            name="exchange"
            label="Exchange"
            value={chosen?.name ?? ""}
            options={[["", "All exchanges"], ...exchanges.map(({ name }): [string, string] => [name, name])]}
          />
          {chosen ? (
            <>
              <ParamInput name="key" label="Routing key" class="grows mono" isInstant />
              <ParamInput
                name="headers"
                label="Headers"
                class="grows mono"
                placeholder={`Headers: ${HEADERS_EXAMPLE}`}
                isInstant
              />
              <button type="submit" class="primary">
                Trace
              </button>
              <ExchangeActions {...chosen} />
            </>
          ) : (
            <span class="muted">Choose an exchange to trace a routing key, to bind or to publish.</span>
          )}
        </form>
        {traced.failure && <Notice tone="bad">{traced.failure.message}</Notice>}
        {route && <Reached {...route} />}
        <Loaded polled={polled}>
          {(topology) => (topology.edges.length > 0 ? <Graph topology={topology} route={route?.edges} /> : empty)}
        </Loaded>
      </Card>
      {polled.data && polled.data.edges.length > 0 && (
        <Card title={chosen ? `Bindings of ${chosen.name}` : "Paths"}>
          {chosen ? (
            <PagedTable
              key={chosen.name}
              columns={bindingColumns(host)}
              rowKey={(it) => JSON.stringify([it.destination, it.toExchange, it.routingKey, it.arguments])}
              load={(page, options) =>
                api.exchange
                  .describeExchange({ ...page, virtualHost: host, exchange: chosen.name }, options)
                  .then((it) => ({ ...it, rows: it.bindings }))
              }
            />
          ) : (
            <Table columns={COLUMNS} rows={polled.data.edges} />
          )}
        </Card>
      )}
      <Policies host={host} />
    </>
  );
}

export function Routing(): VNode {
  const polled = usePoll(listExchanges, [], INTERVAL_MS);
  const hosts = [...new Set(polled.data?.map((it) => it.virtualHost))];
  const host = param("host") || (hosts[0] ?? "/");
  return (
    <Page
      title="Routing"
      actions={
        <>
          {hosts.length > 1 && (
            <ParamSelect
              name="host"
              label="Virtual host"
              value={host}
              options={hosts.map((name) => [name, `Virtual host ${name}`])}
            />
          )}
          <Action label="New virtual host" onClick={createHost} />
          {host !== "/" && <Action label="Delete virtual host" onClick={() => deleteHost(host)} />}
          <Action label="New queue" onClick={() => declareQueue(host)} />
          <Action label="New exchange" isPrimary onClick={() => createExchange(host)} />
        </>
      }
    >
      <Loaded polled={polled}>
        {(all) => <Host key={host} host={host} exchanges={all.filter((it) => it.virtualHost === host)} />}
      </Loaded>
    </Page>
  );
}

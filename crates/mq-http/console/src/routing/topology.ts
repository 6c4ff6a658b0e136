// Loads AMQP's exchanges, bindings and dead-letter paths as a graph, from some exchanges outwards.

import { type CallOptions, Code } from "@connectrpc/connect";
import { api, failureOf } from "../api";
import { count } from "../format";
import { type Binding, BindingKind, type Exchange } from "../gen/mq/v1/exchange_service_pb";
import type { QueueStats } from "../gen/mq/v1/stats_service_pb";
import { href } from "../router";

export const PAGE_SIZE = 1_000;
/** Exchanges whose bindings are loaded for one graph. */
const DESCRIBED_MAX = 40;

export interface Node {
  id: string;
  name: string;
  isExchange: boolean;
}

export interface Edge {
  from: Node;
  to: Node;
  label: string;
  kind: "binding" | "alternate" | "dead letters";
}

export interface Topology {
  /** The nearest first. */
  edges: Edge[];
  /** By the ids of their nodes. */
  details: Map<string, { text: string; link?: string }>;
  /** Not all was loaded. */
  isPartial: boolean;
}

export function node(name: string, isExchange: boolean): Node {
  return { id: `${isExchange ? "x" : "q"}${encodeURIComponent(name)}`, name, isExchange };
}

export function edgeOf(binding: Binding): Edge {
  const ends = { from: node(binding.source, true), to: node(binding.destination, binding.toExchange) };
  if (binding.kind === BindingKind.ALTERNATE) return { ...ends, kind: "alternate", label: "" };
  return { ...ends, kind: "binding", label: `${binding.routingKey} ${binding.arguments}`.trim() };
}

function deadLetterEdges({ amqpName, deadLetterRoute: route }: QueueStats): Edge[] {
  if (route?.exchange === undefined) return [];
  // The default exchange leads to the queue that the routing key names.
  const to = !route.exchange && route.routingKey ? node(route.routingKey, false) : node(route.exchange, true);
  return [{ from: node(amqpName, false), to, kind: "dead letters", label: "" }];
}

export async function loadTopology(virtualHost: string, roots: Exchange[], options: CallOptions): Promise<Topology> {
  const { queues, totalCount } = await api.stats.listQueueStats(
    { virtualHost, page: { pageSize: PAGE_SIZE } },
    options,
  );
  const topology: Topology = { edges: [], details: new Map(), isPartial: totalCount > queues.length };
  for (const { amqpName, readyCount, topic, group } of queues) {
    topology.details.set(node(amqpName, false).id, {
      text: `queue · ${count(readyCount)} ready`,
      link: href(["queues", topic, group]),
    });
  }
  const deadLetters = new Map(queues.map((queue) => [queue.amqpName, deadLetterEdges(queue)]));
  const edgesOfExchange = async (from: Node): Promise<Edge[]> => {
    try {
      const { exchange, bindings, nextPageToken } = await api.exchange.describeExchange(
        { virtualHost, exchange: from.name, pageSize: PAGE_SIZE },
        options,
      );
      topology.isPartial ||= nextPageToken !== "";
      topology.details.set(from.id, {
        text: `${exchange?.type} exchange`,
        link: href(["routing"], { host: virtualHost, exchange: from.name }),
      });
      const alternate = exchange?.arguments.match(/\balternate-exchange"?[=:] ?"([^"\\]+)"/)?.[1];
      return bindings
        .map(edgeOf)
        .concat(alternate ? { from, to: node(alternate, true), kind: "alternate", label: "" } : []);
    } catch (error) {
      if (![Code.InvalidArgument, Code.NotFound, Code.PermissionDenied].includes(failureOf(error).code ?? Code.Unknown))
        throw error;
      topology.details.set(from.id, { text: "missing or hidden" });
      return [];
    }
  };
  // A map's iterator also visits what is added meanwhile.
  const reached = new Map(roots.map(({ name }) => [node(name, true).id, node(name, true)]));
  let describedCount = 0;
  for (const from of reached.values()) {
    if (from.isExchange && ++describedCount > DESCRIBED_MAX) {
      topology.isPartial = true;
      continue;
    }
    for (const edge of from.isExchange ? await edgesOfExchange(from) : (deadLetters.get(from.name) ?? [])) {
      topology.edges.push(edge);
      reached.set(edge.to.id, edge.to);
    }
  }
  return topology;
}

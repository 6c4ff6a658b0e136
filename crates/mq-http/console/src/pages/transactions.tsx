// The transactions of Kafka's producers.

import type { VNode } from "preact";
import { api } from "../api";
import { flag, mqctl } from "../command";
import { ago, counted, duration, word } from "../format";
import { type Transaction, TransactionState } from "../gen/mq/v1/transaction_service_pb";
import { param } from "../router";
import { Action, propose } from "../ui/change";
import { ParamButtons } from "../ui/controls";
import { Badge, Card, Page, type Tone } from "../ui/layout";
import { Empty, Notice } from "../ui/states";
import { PagedTable } from "../ui/table";

const TONES: Partial<Record<TransactionState, Tone>> = {
  [TransactionState.OPEN]: "warn",
  [TransactionState.COMMITTED]: "good",
};

function abort({ transactionalId, version }: Transaction): void {
  propose({
    title: `Abort ${transactionalId}`,
    action: "Abort",
    confirmName: transactionalId,
    text: "Its records are never returned to read-committed consumers, and its producer is fenced.",
    command: () => mqctl("transaction abort", transactionalId, flag("--if-version", version)),
    run: (_, validateOnly) => api.transaction.abortTransaction({ transactionalId, version, validateOnly }),
    preview: ({ transaction }) =>
      transaction && (
        <Notice tone="warn">
          It started {ago(transaction.beginTime)}, and has {counted(transaction.partitions.length, "partition")} of{" "}
          {[...new Set(transaction.partitions.map((it) => it.topic))].join(", ") || "no topic"}.
        </Notice>
      ),
    done: ({ transaction }) =>
      transaction?.state === TransactionState.OPEN
        ? `Aborted ${transactionalId}.`
        : `The transaction of ${transactionalId} had already been aborted.`,
  });
}

export function Transactions(): VNode {
  const unfinishedOnly = param("show") === "unfinished";
  return (
    <Page title="Transactions">
      <Card>
        <div class="bar">
          <ParamButtons
            name="show"
            label="Show"
            options={[
              ["", "All"],
              ["unfinished", "Unfinished"],
            ]}
          />
        </div>
        <PagedTable<Transaction>
          key={unfinishedOnly}
          rowKey={(it) => it.transactionalId}
          load={(page, options) =>
            api.transaction
              .listTransactions({ ...page, unfinishedOnly }, options)
              .then((it) => ({ ...it, rows: it.transactions }))
          }
          empty={
            <Empty title={unfinishedOnly ? "No unfinished transactions" : "No transactions yet"}>
              Kafka producers appear here when they set <code>transactional.id</code>.
            </Empty>
          }
          columns={[
            { title: "Transactional ID", style: "fill", cell: (it) => it.transactionalId },
            { title: "State", cell: (it) => <Badge tone={TONES[it.state]}>{word(TransactionState[it.state])}</Badge> },
            { title: "Started", style: "minor", cell: (it) => ago(it.beginTime) },
            { title: "Timeout", style: "number minor", cell: (it) => duration(it.timeoutMs) },
            { title: "Producer", style: "minor muted", cell: (it) => `${it.producerId}, epoch ${it.producerEpoch}` },
            {
              title: "",
              cell: (it) =>
                it.state === TransactionState.OPEN && (
                  <Action label="Abort" subject={it.transactionalId} onClick={() => abort(it)} />
                ),
            },
          ]}
        />
      </Card>
    </Page>
  );
}

// What a shorter retention time or a smaller retention size would delete from each partition.

import type { VNode } from "preact";
import { count } from "../format";
import type { RetentionEffect } from "../gen/mq/v1/admin_service_pb";
import { Card } from "./layout";
import { Table } from "./table";

export function RetentionPreview({ effects }: { effects: RetentionEffect[] }): VNode | null {
  if (effects.length === 0) return null;
  return (
    <Card>
      <Table
        rows={effects}
        pageRows={6}
        columns={[
          { title: "Partition", style: "fill", cell: (it) => it.partition },
          { title: "Records", style: "number", cell: (it) => count(it.recordCount) },
          {
            title: "Beyond the new limit",
            style: "number",
            cell: (it) => <span class={it.expiredCount > 0n ? "notable" : undefined}>{count(it.expiredCount)}</span>,
          },
        ]}
      />
    </Card>
  );
}

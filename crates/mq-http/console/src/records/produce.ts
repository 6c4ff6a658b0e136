// The form that appends a record. Its text is sent as it is typed.

import { api } from "../api";
import { flag, mqctl, quoted } from "../command";
import type { Topic } from "../gen/mq/v1/admin_service_pb";
import { propose } from "../ui/change";
import { type Content, contentJson } from "./bytes";
import { contentForm } from "./form";

export function produce({ name, topicId }: Topic, after: () => void, copied?: Content): void {
  const { fields, read } = contentForm(copied);
  propose({
    title: `Produce to ${name}`,
    action: "Produce",
    lacksDryRun: true,
    fields: {
      ...fields,
      partition: { label: "Partition", kind: "number", hint: "Leave empty to partition by key." },
    },
    command: (form) =>
      `printf %s ${quoted(contentJson(read(form)))} | ${mqctl("produce", name, flag("-f", "json"), flag("-p", form.partition))}`,
    run: (form) =>
      api.producer.produce({
        topic: name,
        topicId,
        partition: form.partition ? Number(form.partition) : undefined,
        records: [read(form)],
      }),
    done: ({ partitions: [stored] }) =>
      `Stored in partition ${stored?.topicPartition?.partition} at offset ${stored?.baseOffset}.`,
    after,
  });
}

// Prints partition 0 of the topic hello, without a group.
import { Client } from "mq-client";

for await (const record of await new Client().read({ topic: "hello", partition: 0 })) {
  console.log(`${record.offset} ${record.value}`);
}

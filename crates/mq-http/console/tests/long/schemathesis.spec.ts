import { execFileSync, spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { findProgram, TARGET } from "../cluster";
import { expect, test } from "../fixtures";

const CHECKS =
  "not_a_server_error,status_code_conformance,content_type_conformance,response_headers_conformance,response_schema_conformance,unsupported_method";

test("Schemathesis finds no 5xx, and no answer that breaks the OpenAPI file", async ({ cluster }) => {
  expect(findProgram("python3"), "Python is installed").toBeTruthy();
  const environment = `${TARGET}/tmp/schemathesis`;
  execFileSync("python3", ["-m", "venv", environment]);
  execFileSync(`${environment}/bin/pip`, ["install", "--quiet", "schemathesis==4.32.5"]);
  await cluster.start({ enforced: true });
  cluster.mqctl("topic create orders --partitions 2");
  cluster.mqctl("produce orders a b c d");
  cluster.reject("orders/workers", "a reason");
  cluster.mqctl("group seek workers --topic orders --to start");
  // A quota of its own, or a random default quota would slow the run down.
  writeFileSync(`${cluster.directory}/plain`, "plain-password");
  cluster.mqctl("user create tester --role admin --new-password-file plain");
  cluster.mqctl("quota set tester --requests 1000000");

  // Random names would only ever be refused, so requests often name what exists. And they do not wait long.
  const document = await (
    await fetch(`${cluster.url}openapi.json`, { headers: { authorization: `Basic ${btoa("tester:plain-password")}` } })
  ).json();
  for (const [name, { properties }] of Object.entries(document.components.schemas)) {
    for (const [field, known] of /Delete(Topic|Group|Queue)/.test(name)
      ? []
      : [
          ["topic", "orders"],
          ["group", "workers"],
        ]) {
      if (properties[field]?.type === "string")
        properties[field] = { anyOf: [{ const: known }, properties[field]], examples: [known] };
    }
    if (name.endsWith("Request") && properties.partitionCount)
      properties.partitionCount = { anyOf: [{ type: "integer", maximum: 8 }, { const: 2 ** 31 - 1 }] };
  }
  writeFileSync(
    `${cluster.directory}/openapi.json`,
    JSON.stringify(document).replaceAll('"maximum":60000', '"maximum":600'),
  );
  const args = [
    "run",
    "openapi.json",
    "--url",
    cluster.url,
    "--auth",
    "tester:plain-password",
    "--header",
    "connect-timeout-ms: 2000",
    "--checks",
    CHECKS,
    "--phases",
    "examples,coverage,fuzzing",
    "--max-examples",
    "50",
    "--request-timeout",
    "90",
    "--suppress-health-check",
    "all",
  ];
  const { status } = spawnSync(`${environment}/bin/st`, args, { cwd: cluster.directory, env: {}, stdio: "inherit" });
  expect(readFileSync(`${cluster.directory}/1.log`, "utf8")).not.toContain("panicked");
  expect(status).toBe(0);
});

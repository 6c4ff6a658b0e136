// Findings with their remedies. Each subject links to the page that says more.

import type { VNode } from "preact";
import { ago, word } from "../format";
import { type HealthFinding, Severity } from "../gen/mq/v1/cluster_service_pb";
import type { Polled } from "../poll";
import { href } from "../router";
import { Badge, Card, type Tone } from "./layout";
import { Loaded, Notice } from "./states";

const SHOWN_COUNT = 4;
const TONES: Partial<Record<Severity, Tone>> = { [Severity.ERROR]: "bad", [Severity.WARNING]: "warn" };

function linkOf(subject: string): string | undefined {
  const [, topic, partition] = subject.match(/^([\w.-]+)\/(\d+)$/) ?? [];
  if (topic) return href(["topics", topic], { tab: "partitions", explain: partition });
  const [, schedule] = subject.match(/^schedule (\S+)$/) ?? [];
  if (schedule) return href(["schedules"], { name: schedule });
  return /^((broker \d+(, )?)+|controller|\d+ partitions)$/.test(subject) ? href(["brokers"]) : undefined;
}

function Finding({ code, subject, message, severity, since }: HealthFinding): VNode {
  const link = code === "OPEN_TRANSACTION" ? href(["transactions"]) : linkOf(subject);
  return (
    <div class="finding">
      <Badge tone={TONES[severity]}>{word(Severity[severity])}</Badge>
      <div>
        <strong>{link ? <a href={link}>{subject}</a> : subject}</strong> <code class="muted">{code}</code>
        {since && <span class="muted"> · started {ago(since)}</span>}
        <p>{message.split(/`([^`]+)`/).map((part, index) => (index % 2 ? <code key={part}>{part}</code> : part))}</p>
      </div>
    </div>
  );
}

/** Findings that say the same of several brokers become one. */
function merged(findings: HealthFinding[]): HealthFinding[] {
  const all = new Map<string, HealthFinding>();
  for (const finding of findings) {
    const key = `${finding.code} ${finding.subject.replace(/^broker \d+$/, "")} ${finding.message}`;
    const first = all.get(key);
    all.set(key, first ? { ...first, subject: `${first.subject}, ${finding.subject}` } : finding);
  }
  return [...all.values()];
}

/** Without `allClear`, nothing is shown while there is no finding. */
export function Findings({
  polled,
  allClear,
}: {
  polled: Polled<{ findings: HealthFinding[] }>;
  allClear?: string;
}): VNode | null {
  if (!polled.failure && !polled.data?.findings.length) {
    return allClear ? (
      <Notice tone={polled.data ? "good" : "plain"}>{polled.data ? allClear : "Checking…"}</Notice>
    ) : null;
  }
  return (
    <Card title="Findings">
      <Loaded polled={{ ...polled, data: polled.data && merged(polled.data.findings) }}>
        {(findings) => (
          <>
            {findings.slice(0, SHOWN_COUNT).map(Finding)}
            {findings.length > SHOWN_COUNT && (
              <details>
                <summary>{findings.length - SHOWN_COUNT} more</summary>
                {findings.slice(SHOWN_COUNT).map(Finding)}
              </details>
            )}
          </>
        )}
      </Loaded>
    </Card>
  );
}

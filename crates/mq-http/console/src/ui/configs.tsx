// The configs of a topic or a queue, with their documentation.

import type { VNode } from "preact";
import { failureOf } from "../api";
import { flag, mqctl } from "../command";
import { bytes, duration } from "../format";
import { type Config, ConfigSource, type RetentionEffect } from "../gen/mq/v1/admin_service_pb";
import { param } from "../router";
import { Action, propose } from "./change";
import { ParamInput } from "./controls";
import { Badge, Card } from "./layout";
import { RetentionPreview } from "./retention_preview";
import { Empty, Notice } from "./states";
import { Table } from "./table";

/** A new value of these may delete records. */
const DELETING_KEYS =
  /^(retention\.|cleanup\.policy|ttl\.ms|length\.max|dead\.letters|overflow|auto\.delete|idle\.max)/;

interface Props {
  configs: Config[];
  kind: "topic" | "queue";
  names: string[];
  alter: (change: ConfigChange, validateOnly: boolean) => Promise<Effects>;
}

interface Effects {
  deletions: string[];
  retentionEffects?: RetentionEffect[];
}

interface ConfigChange {
  set?: Record<string, string>;
  unset?: string[];
  allowDeletions: boolean;
}

/** The broker's refusal of a change that can delete records. The group has their number. */
const DELETIONS_REFUSAL = /^allow_deletions: (.*)\. To accept that/;

function inUnits({ key, value }: Config): string | undefined {
  if (!/^\d{4,15}$/.test(value)) return undefined;
  return key.endsWith(".ms") ? duration(Number(value)) : key.endsWith(".bytes") ? bytes(Number(value)) : undefined;
}

/** The broker converts the units. */
function unitsHint(key: string): string {
  if (key.endsWith(".ms")) return "Milliseconds, or a duration such as 90s or 7d. ";
  return key.endsWith(".bytes") ? "Bytes, or a size such as 10MB or 1GiB. " : "";
}

export function Configs({ configs, kind, names, alter }: Props): VNode {
  const edit = ({ key, value, documentation, defaultValue }: Config): void => {
    // A value may delete records only after the user has seen how many: in the dry run, or else in a first refusal.
    const warnedValues = new Set<string>();
    const run = async (value: string, validateOnly: boolean): Promise<Effects> => {
      const change = value ? { set: { [key]: value } } : { unset: [key] };
      try {
        const effects = await alter({ ...change, allowDeletions: warnedValues.has(value) }, validateOnly);
        if (effects.deletions.length > 0) warnedValues.add(value);
        return effects;
      } catch (error) {
        const counts = DELETIONS_REFUSAL.exec(failureOf(error).message)?.[1];
        if (!counts) throw error;
        warnedValues.add(value);
        throw new Error(`Nothing was changed yet, because ${counts}. Choose Change again to accept that.`);
      }
    };
    propose({
      title: `Change ${key}`,
      action: "Change",
      text: documentation,
      fields: {
        value: {
          label: "Value",
          value,
          hint: `${unitsHint(key)}Leave empty to use the default${defaultValue && ` (${defaultValue})`}.`,
        },
      },
      lacksDryRun: kind === "queue",
      confirmName: DELETING_KEYS.test(key) ? names[0] : undefined,
      lasting: "A new value may delete records, which",
      command: ({ value }) =>
        mqctl(`${kind} alter`, names, value ? flag("--set", `${key}=${value}`) : flag("--unset", key)),
      run: ({ value }, validateOnly) => run(value, validateOnly),
      preview: ({ deletions, retentionEffects = [] }) =>
        deletions.length > 0 ? (
          <>
            <Notice tone="warn">Warning: {deletions.join("; ")}.</Notice>
            <RetentionPreview effects={retentionEffects} />
          </>
        ) : undefined,
      done: () => `Changed ${key}.`,
    });
  };
  const isSet = (config: Config): boolean => config.source === ConfigSource.SELF;
  const rows = configs
    .filter(({ key }) => key.includes(param("q").trim()))
    .sort((one, other) => Number(isSet(other)) - Number(isSet(one)));
  return (
    <Card>
      <div class="bar">
        <ParamInput name="q" label="Filter configs" isInstant />
      </div>
      <Table
        rows={rows}
        rowKey={(it) => it.key}
        empty={<Empty title="No configs match">Try a shorter part of the key.</Empty>}
        columns={[
          {
            title: "Key",
            style: "wrap",
            cell: (it) => (
              <>
                <code>{it.key}</code> {isSet(it) && <Badge>set</Badge>}
                <p class="muted minor">{it.documentation}</p>
              </>
            ),
          },
          {
            title: "Value",
            cell: (it) => (
              <>
                <code>{it.value || "–"}</code>
                <p class="muted">{inUnits(it)}</p>
              </>
            ),
          },
          {
            title: "",
            cell: (it) => !it.readOnly && <Action label="Edit" subject={it.key} onClick={() => edit(it)} />,
          },
        ]}
      />
    </Card>
  );
}

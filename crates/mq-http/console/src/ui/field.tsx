// The fields of a dialog: how each kind is shown, and how its text is read.

import type { VNode } from "preact";
import { failureOf } from "../api";
import { absolutePosition } from "../position";
import { parseDuration, parseSize, parseWholeNumber } from "../quantity";

export interface Field {
  label: string;
  hint?: string;
  value?: string;
  isRequired?: boolean;
  /**
   * Decides what the change gets. Without a kind, that is the text without surrounding whitespace. A `number` is whole
   * and not negative, a `duration` becomes ms, a `size` bytes, and a `position` absolute. The other kinds stay as typed.
   */
  kind?: "number" | "duration" | "size" | "position" | "verbatim" | "password" | "lines";
  options?: string[];
  /** How many fields share its row. By default, only numbers and choices share one, as far as they fit. */
  perRow?: 2 | 3;
}

export type Values = Record<string, string>;

const PARSERS: Partial<Record<string, (text: string) => bigint | Promise<bigint | string>>> = {
  number: parseWholeNumber,
  duration: parseDuration,
  size: parseSize,
  position: absolutePosition,
};

/** The text of a field. A prefilled name is not trimmed, because an existing object may have whitespace in its name. */
export function textOf({ kind, value, options }: Field, typed: string): string {
  const isKept = kind === "verbatim" || kind === "password" || kind === "lines" || options || typed === value;
  return isKept ? typed : typed.trim();
}

/** The values for the change. An empty field stays empty. */
export async function readFields(fields: Record<string, Field>, typed: Values): Promise<Values> {
  const values: Values = {};
  for (const [name, field] of Object.entries(fields)) {
    const text = textOf(field, typed[name] ?? "");
    const parse = PARSERS[field.kind ?? ""];
    try {
      values[name] = text && parse ? String(await parse(text)) : text;
    } catch (error) {
      throw new Error(`${field.label}: ${failureOf(error).message}`);
    }
  }
  return values;
}

export function Input({
  name,
  field: { label, hint, kind, options, perRow },
  value,
  onChange,
}: {
  name: string;
  field: Field;
  value: string;
  onChange: (value: string) => void;
}): VNode {
  const id = `field-${name}`;
  const common = {
    id,
    value,
    spellcheck: false,
    "aria-describedby": hint && `${id}-hint`,
    onInput: (event: { currentTarget: { value: string } }) => onChange(event.currentTarget.value),
  };
  const control = (): VNode => {
    if (options)
      return (
        <select {...common}>
          {options.map((option) => (
            <option key={option} value={option}>
              {option}
            </option>
          ))}
        </select>
      );
    if (kind === "lines")
      return <textarea {...common} class="mono" rows={Math.min(10, 2 + value.split("\n").length)} />;
    if (kind === "password") return <input {...common} type="password" autocomplete="new-password" />;
    // An input of type number reports a typo as an empty value, which can mean "all partitions".
    const inputMode = kind === "number" ? "numeric" : undefined;
    return <input {...common} inputMode={inputMode} autocomplete="off" autocapitalize="none" />;
  };
  const usualWidth = kind === "number" || kind === "size" || options ? "half" : "";
  return (
    <div class={`field ${perRow ? `one-of-${perRow}` : usualWidth}`}>
      <label for={id}>{label}</label>
      {control()}
      {hint && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  );
}

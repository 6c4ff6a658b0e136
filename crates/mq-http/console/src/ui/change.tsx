// The one dialog through which every change goes. It shows the dry run where the call has one and the same command for
// mqctl, and asks for the name if the change cannot be undone.

import { signal } from "@preact/signals";
import type { ComponentChildren, VNode } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { failureOf } from "../api";
import { visible } from "../format";
import { refresh } from "../poll";
import { onSubmit } from "./controls";
import { Dialog } from "./layout";
import { Command, Notice } from "./states";

const TYPING_PAUSE_MS = 200;
const TOAST_MS = 10_000;

export interface Field {
  label: string;
  hint?: string;
  value?: string;
  isRequired?: boolean;
  kind?: "number" | "password" | "lines";
  options?: string[];
  /** How many fields share its row. By default, only numbers and choices share one, as far as they fit. */
  perRow?: 2 | 3;
}

export interface Change<Name extends string = string, Result = unknown> {
  title: string;
  /** The word on the button. */
  action: string;
  text?: string;
  fields?: Record<Name, Field>;
  /** The change cannot be undone, and this must be typed. */
  confirmName?: string;
  /** What cannot be undone, if that is not the change itself. */
  lasting?: string;
  /** The call has no `validateOnly`, so `run` is called only once. */
  lacksDryRun?: boolean;
  /** Enter applies the change once its check has passed, even if pressed earlier. Not for previews that warn. */
  allowsEarlyEnter?: boolean;
  command(values: Record<Name, string>): string;
  run(values: Record<Name, string>, validateOnly: boolean): Promise<Result>;
  preview?(result: Result): ComponentChildren;
  /** Says what has happened. */
  done(result: Result): string;
  after?(result: Result): void;
  undo?(): void;
}

const open = signal<Change | undefined>(undefined);
const toast = signal<{ text: string; undo?: () => void } | undefined>(undefined);

/** Opens the dialog for a change. */
export function propose<Name extends string, Result>(change: Change<Name, Result>): void {
  toast.value = undefined;
  open.value = change;
}

export function tell(text: string): void {
  toast.value = { text };
}

function close(): void {
  open.value = undefined;
}

export function Changes(): VNode {
  const shown = toast.value;
  useEffect(() => close, []);
  useLayoutEffect(() => {
    const timer = setTimeout(() => {
      toast.value = undefined;
    }, TOAST_MS);
    return () => clearTimeout(timer);
  }, [shown]);
  return (
    <>
      {open.value && <ChangeDialog key={open.value} change={open.value} />}
      <output>
        {shown && (
          <div class="toast">
            {shown.text}
            {shown.undo && (
              <button type="button" onClick={shown.undo}>
                Undo
              </button>
            )}
          </div>
        )}
      </output>
    </>
  );
}

type Values = Record<string, string>;

/** What is known about a change with these values. */
interface Checked {
  values: Values;
  command?: string;
  preview?: ComponentChildren;
  problem?: string;
}

async function check(change: Change, values: Values): Promise<Checked> {
  try {
    const command = change.command(values);
    if (change.lacksDryRun) return { values, command };
    const result = await change.run(values, true);
    return {
      values,
      command,
      preview: change.preview?.(result) ?? <Notice tone="good">The dry run succeeded.</Notice>,
    };
  } catch (error) {
    return { values, problem: failureOf(error).message };
  }
}

/**
 * Browsers ignore Enter while the submit button is disabled, as it is for a moment after each keystroke. The returned
 * handler remembers the key, and `apply` is called when the same values are ready.
 */
function useEarlyEnter(values: Values, isReady: boolean, apply: () => void): (event: KeyboardEvent) => void {
  const entered = useRef<Values>(undefined);
  useLayoutEffect(() => {
    if (!isReady || entered.current !== values) return;
    entered.current = undefined;
    apply();
  });
  return ({ key, target, isComposing }) => {
    if (key === "Enter" && !isComposing && target instanceof HTMLInputElement) entered.current = values;
  };
}

function ChangeDialog({ change }: { change: Change }): VNode {
  const fields = Object.entries(change.fields ?? {});
  const [values, setValues] = useState<Values>(() =>
    Object.fromEntries(fields.map(([name, field]) => [name, field.value ?? field.options?.[0] ?? ""])),
  );
  const [checked, setChecked] = useState<Checked>();
  const [typedName, setTypedName] = useState("");
  const [{ isBusy, problem }, setAttempt] = useState<{ isBusy?: boolean; problem?: string }>({});
  const isComplete = fields.every(([name, field]) => !field.isRequired || values[name]);
  useEffect(() => {
    if (!isComplete) return setChecked(undefined);
    let isCurrent = true;
    const timer = setTimeout(
      () => check(change, values).then((checked) => isCurrent && setChecked(checked)),
      checked ? TYPING_PAUSE_MS : 0,
    );
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [change, values, isComplete]);
  const apply = async (): Promise<void> => {
    setAttempt({ isBusy: true });
    try {
      const result = await change.run(values, false);
      if (open.value === change) close();
      toast.value = { text: change.done(result), undo: change.undo };
      change.after?.(result);
    } catch (error) {
      const { message, isUnanswered } = failureOf(error);
      const problem = isUnanswered ? `${message} The change may have been applied: check before you retry.` : message;
      if (open.value === change) setAttempt({ problem });
      else tell(`${change.title} failed: ${problem}`);
    }
    refresh();
  };
  const name = change.confirmName === undefined ? undefined : visible(change.confirmName).trim();
  const isReady =
    checked?.values === values && !checked.problem && !isBusy && (name === undefined || typedName.trim() === name);
  const onKeyDown = useEarlyEnter(values, isReady, apply);
  const isChecking = isComplete && checked?.values !== values;
  return (
    <Dialog title={change.title} onClose={close}>
      <form
        class="stack"
        onSubmit={onSubmit(() => isReady && apply())}
        onKeyDown={change.allowsEarlyEnter && isChecking && !isBusy ? onKeyDown : undefined}
      >
        {change.text && <p>{change.text}</p>}
        {fields.map(([key, field]) => (
          <Input
            key={key}
            name={key}
            field={field}
            value={values[key] ?? ""}
            onChange={(value) => setValues({ ...values, [key]: value })}
          />
        ))}
        {checked?.preview}
        {(checked?.problem ?? problem) && <Notice tone="bad">{checked?.problem ?? problem}</Notice>}
        {checked?.command && <Command line={checked.command} />}
        {name !== undefined && (
          <Input
            name="confirm"
            field={{ label: `${change.lasting ?? "This"} cannot be undone. Type “${name}” to confirm` }}
            value={typedName}
            onChange={setTypedName}
          />
        )}
        <div class="actions">
          {checked?.problem && (
            <button type="button" onClick={() => setValues({ ...values })}>
              Check again
            </button>
          )}
          <button type="button" onClick={close}>
            Cancel
          </button>
          <button type="submit" class={name === undefined ? "primary" : "danger"} disabled={!isReady}>
            {isBusy ? "Working…" : change.action}
          </button>
        </div>
      </form>
    </Dialog>
  );
}

function Input({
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
    return kind === "number" ? (
      <input {...common} type="number" min={0} />
    ) : (
      <input {...common} autocomplete="off" autocapitalize="none" />
    );
  };
  const usualWidth = kind === "number" || options ? "half" : "";
  return (
    <div class={`field ${perRow ? `one-of-${perRow}` : usualWidth}`}>
      <label for={id}>{label}</label>
      {control()}
      {hint && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  );
}

/** A button that proposes a change. `subject` tells those of a table apart for screen readers. */
export function Action({
  label,
  subject,
  isPrimary,
  onClick,
}: {
  label: string;
  subject?: string;
  isPrimary?: boolean;
  onClick: () => void;
}): VNode {
  return (
    <button
      type="button"
      class={isPrimary ? "primary" : undefined}
      aria-label={subject && `${label} ${subject}`}
      onClick={onClick}
    >
      {label}
    </button>
  );
}

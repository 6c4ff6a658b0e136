// Inputs whose values are parameters of the URL.

import type { VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { param, setParams } from "../router";

const TYPING_PAUSE_MS = 150;

/** A handler of a form, which gets the form's fields by name. */
export function onSubmit(
  submit: (field: (name: string) => string) => void,
): (event: Event & { currentTarget: HTMLFormElement }) => void {
  return (event) => {
    event.preventDefault();
    const data = new FormData(event.currentTarget);
    submit((name) => String(data.get(name) ?? ""));
  };
}

interface InputProps {
  name: string;
  label: string;
  placeholder?: string;
  class?: string;
  /** Changes the parameter while the user types. Otherwise the form around it does. */
  isInstant?: boolean;
}

/**
 * An input whose text is never left on screen without being applied: until then it is marked as pending, and leaving
 * the form's inputs or clearing the text submits the form.
 */
export function ParamInput({ name, label, placeholder = label, isInstant, class: style }: InputProps): VNode {
  const input = useRef<HTMLInputElement>(null);
  const [typed, setTyped] = useState<{ text: string; over: string }>();
  if (typed && typed.over !== param(name)) setTyped(undefined);
  // An ordinary effect would cancel the timer only after the next paint. It could fire first, and undo the last key.
  useLayoutEffect(() => {
    if (!isInstant || !typed) return;
    const timer = setTimeout(() => setParams({ [name]: typed.text }), TYPING_PAUSE_MS);
    return () => clearTimeout(timer);
  }, [typed, name, isInstant]);

  // A form may store another spelling of the text, and that may equal the present parameter.
  useLayoutEffect(() => {
    const form = input.current?.form;
    const forget = (): void => setTyped(undefined);
    form?.addEventListener("submit", forget);
    return () => form?.removeEventListener("submit", forget);
  }, []);

  const isPending = !isInstant && typed !== undefined && typed.text.trim() !== param(name).trim();
  const onBlur = ({ relatedTarget: next }: FocusEvent): void => {
    if (isInstant && typed) setParams({ [name]: typed.text });
    const form = input.current?.form;
    const willSubmit = next instanceof Element && form?.contains(next) && next.matches("input, [type=submit]");
    if (!willSubmit && form?.querySelector("[data-pending]")) form.requestSubmit();
  };
  return (
    <input
      ref={input}
      type="search"
      class={style}
      name={name}
      aria-label={label}
      placeholder={placeholder}
      spellcheck={false}
      autocomplete="off"
      autocapitalize="none"
      value={typed?.text ?? param(name)}
      data-pending={isPending || undefined}
      title={isPending ? "Not applied yet. Press Enter." : undefined}
      onBlur={onBlur}
      onInput={({ currentTarget: { value, form } }) => {
        setTyped({ text: value, over: param(name) });
        if (!value && !isInstant && param(name)) form?.requestSubmit();
      }}
    />
  );
}

interface ChoiceProps {
  name: string;
  label: string;
  /** Each as its value and its label. */
  options: [string, string][];
  value?: string;
}

export function ParamSelect({ name, label, options, value = param(name) }: ChoiceProps): VNode {
  return (
    <select aria-label={label} value={value} onChange={(event) => setParams({ [name]: event.currentTarget.value })}>
      {options.map(([value, text]) => (
        <option key={value} value={value}>
          {text}
        </option>
      ))}
    </select>
  );
}

export function ParamButtons({ name, label, options, value: current = param(name) }: ChoiceProps): VNode {
  return (
    <fieldset class="segments" aria-label={label}>
      {options.map(([value, text]) => (
        <button key={value} type="button" aria-pressed={value === current} onClick={() => setParams({ [name]: value })}>
          {text}
        </button>
      ))}
    </fieldset>
  );
}

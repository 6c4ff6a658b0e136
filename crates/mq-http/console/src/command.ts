// Command lines for mqctl. Clients choose the names in them, so none may become an option or a command of the shell.

type Value = string | number | bigint;

interface Flag {
  words: string[];
}

/** A word as a shell reads it back unchanged. */
export function quoted(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
}

/** An option with its value, or alone for `true`. Nothing for `false`, or without a value. */
export function flag(name: string, value: Value | boolean | undefined): Flag {
  if (value === undefined || value === "" || typeof value === "boolean") return { words: value ? [name] : [] };
  return { words: String(value).startsWith("-") ? [`${name}=${value}`] : [name, String(value)] };
}

export function mqctl(command: string, ...args: (Value | Flag | (Value | Flag)[])[]): string {
  const names = args.flat().flatMap((arg) => (typeof arg === "object" ? [] : String(arg)));
  const options = args.flat().flatMap((arg) => (typeof arg === "object" ? arg.words : []));
  const words = names.some((name) => name.startsWith("-")) ? [...options, "--", ...names] : [...names, ...options];
  return ["mqctl", command, ...words.map(quoted)].join(" ");
}

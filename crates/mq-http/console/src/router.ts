// The view and its settings are in the URL's fragment, so each view can be shared and none reaches a proxy's log.

import { signal } from "@preact/signals";

type Params = Record<string, string | number | bigint | undefined>;

function parse(): { path: string[]; params: URLSearchParams } {
  const [, path = "", query = ""] = location.hash.match(/^#\/([^?]*)\??(.*)$/) ?? [];
  try {
    return { path: path.split("/").filter(Boolean).map(decodeURIComponent), params: new URLSearchParams(query) };
  } catch {
    return { path: [path], params: new URLSearchParams() };
  }
}

export const route = signal(parse());
addEventListener("hashchange", () => {
  route.value = parse();
});

export function href(path: string[], params: Params = {}): string {
  const query = new URLSearchParams(
    Object.entries(params)
      .map(([name, value]) => [name, String(value ?? "")])
      .filter(([, value]) => value),
  );
  return `#/${path.map(encodeURIComponent).join("/")}${query.size > 0 ? `?${query}` : ""}`;
}

export function go(path: string[]): void {
  location.hash = href(path);
}

export function param(name: string): string {
  return route.value.params.get(name) ?? "";
}

/** A parameter that is a whole number, or else nothing. */
export function numberParam(name: string): number | undefined {
  return /^\d{1,15}$/.test(param(name)) ? Number(param(name)) : undefined;
}

/** The parameters that say which page of a list is shown. */
const PAGE_PARAM = /^(page|skip)(\.|$)/;
/** The parameters that change neither the rows of a list nor their order. */
const DETAIL_PARAMS = ["record", "columns", "explain"];

/**
 * Changes these parameters and keeps the others. An empty value removes one. A page belongs to the filter that it was
 * reached with, so every list returns to its first page when a filter changes.
 */
export function setParams(changed: Params): void {
  const changesRows = Object.entries(changed).some(
    ([name, value]) => !PAGE_PARAM.test(name) && !DETAIL_PARAMS.includes(name) && String(value ?? "") !== param(name),
  );
  const kept = [...route.value.params].filter(([name]) => !(changesRows && PAGE_PARAM.test(name)));
  history.replaceState(null, "", href(route.value.path, { ...Object.fromEntries(kept), ...changed }));
  route.value = parse();
}

// The console: an ordinary client of the broker's public API. docs/internals/http.md has its decisions.

import { options, render } from "preact";
import { App } from "./app";
import { visible } from "./format";

// Names, records and errors quote what clients have sent. Each text node passes here, so that no view can forget to
// show the characters that would hide or reorder its text.
const nextHook = options.vnode;
options.vnode = (node) => {
  const text: { props: unknown } = node;
  if (typeof text.props === "string") text.props = visible(text.props);
  nextHook?.(node);
};

render(<App />, document.getElementById("app") ?? document.body);

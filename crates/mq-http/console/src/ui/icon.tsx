// The icons, each as one path on a grid of 16.

import type { VNode } from "preact";

const PATHS = {
  Overview: "M1.5 8.5h3l2-5.5 3 10 2-4.5h3",
  Topics: "M2 4h12M2 8h12M2 12h7",
  Groups: "M6 2.5a2.25 2.25 0 1 0 .01 0M1.5 13.5a4.5 4 0 0 1 9 0M11 2.8a2.2 2.2 0 0 1 0 4M12.5 10a4 4 0 0 1 2 3.5",
  Queues: "M2 9l2-6h8l2 6v4H2zM2 9h3.5l1 1.5h3l1-1.5H14",
  Jobs: "M2.5 2.5h11v11h-11zM5.5 8l2 2 3-4",
  Schedules: "M8 2a6 6 0 1 0 .01 0M8 4.5V8l2.5 1.5",
  Routing: "M1.5 8H5c3 0 2-4 5-4h4M5 8c3 0 2 4 5 4h4M12 2l2 2-2 2M12 10l2 2-2 2",
  Transactions: "M5 2.5H2.5v11H5M11 2.5h2.5v11H11M5.5 8l2 2 3-4",
  Brokers: "M2 2.5h12V7H2zM2 9h12v4.5H2zM4.5 4.75h.5M4.5 11.25h.5",
  Connections: "M6 1.5V5M10 1.5V5M4 5h8v2.5a4 4 0 0 1-8 0zM8 11.5v3",
  Access: "M3 7h10v7H3zM5 7V5a3 3 0 0 1 6 0v2",
  Theme: "M8 2a6 6 0 1 0 6 6 4.3 4.3 0 0 1-6-6",
  Close: "M4 4l8 8M12 4l-8 8",
  Pin: "M2.5 2.5h11v11h-11zM9.5 2.5v11",
  Filter: "M2 3h12L9.5 8.5V13l-3-1.5v-3z",
};

export function Icon({ name }: { name: keyof typeof PATHS }): VNode {
  return (
    <svg class="icon" viewBox="0 0 16 16" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}

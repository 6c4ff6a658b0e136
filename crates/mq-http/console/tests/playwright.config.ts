import { defineConfig } from "@playwright/test";
import { findProgram, TARGET } from "./cluster";

export default defineConfig({
  outputDir: `${TARGET}/tmp/console-results`,
  reporter: "list",
  workers: 1,
  timeout: 300_000,
  forbidOnly: true,
  // Generous, because the gate runs other work beside these tests. No test is about time.
  expect: { timeout: Number(process.env.MQ_PATIENCE_MS ?? 60_000) },
  use: {
    actionTimeout: Number(process.env.MQ_PATIENCE_MS ?? 60_000),
    ignoreHTTPSErrors: true,
    screenshot: "only-on-failure",
    viewport: { width: 1280, height: 800 },
    launchOptions: {
      executablePath: process.env.MQ_CHROMIUM ?? findProgram("chromium"),
      // No name is looked up: one leads to loopback, as after DNS rebinding, and all others fail.
      args: [
        "--disable-gpu",
        "--disable-quic",
        "--no-proxy-server",
        "--host-resolver-rules=MAP rebound.example 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
      ],
    },
  },
  projects: [
    { name: "short", testDir: "short" },
    { name: "long", testDir: "long", timeout: 1_800_000 },
    { name: "pictures", testMatch: "pictures.ts", timeout: 1_200_000 },
    { name: "bench", testMatch: "bench.ts", timeout: 1_200_000 },
  ],
});

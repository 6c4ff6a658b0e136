import { create } from "@bufbuild/protobuf";
import { timestampNow } from "@bufbuild/protobuf/wkt";
import { ReadHistoryResponseSchema } from "../../src/gen/mq/v1/stats_service_pb";
import { expect, fulfill, test } from "../fixtures";

test("each axis of a plot has one unit", async ({ page, cluster }) => {
  await cluster.start();
  // The labels are drawn on a canvas. Those of the value axis are aligned to the right.
  await page.addInitScript(() => {
    const { clearRect, fillText } = CanvasRenderingContext2D.prototype;
    CanvasRenderingContext2D.prototype.clearRect = function (...args) {
      this.canvas.dataset.labels = "";
      clearRect.apply(this, args);
    };
    CanvasRenderingContext2D.prototype.fillText = function (text, ...args) {
      if (this.textAlign === "right") this.canvas.dataset.labels += `${text};`;
      fillText.call(this, text, ...args);
    };
  });
  // In the order of the overview's request. Each range spans two units.
  const peaks = [1.5e6, 0, 1500, 1.5, 200, 1500, 0, 1.5e9];
  const series = peaks.map((peak) => ({ values: [0, peak] }));
  const history = create(ReadHistoryResponseSchema, { firstTime: timestampNow(), stepSeconds: 5, series });
  await page.route("**/ReadHistory", (route) => fulfill(route, ReadHistoryResponseSchema, history));

  await page.goto(cluster.url);
  const labels = () => page.locator(".plot canvas").evaluateAll((all) => all.map((it) => it.dataset.labels));
  await expect
    .poll(labels)
    .toEqual([
      "0 MB/s;0.5 MB/s;1 MB/s;1.5 MB/s;",
      "0K/s;0.5K/s;1K/s;1.5K/s;",
      "0 s;0.5 s;1 s;1.5 s;",
      "0 min;1 min;2 min;3 min;",
      "0K;0.5K;1K;1.5K;",
      "0 GB;0.5 GB;1 GB;1.5 GB;",
    ]);
});

import { expect, expectUsable, follow, press, test } from "../fixtures";

test("deleted topics of one name are told apart, and changes reach only the topic shown", async ({ page, cluster }) => {
  await cluster.start();
  const create = (values: string): string => {
    cluster.mqctl("topic create t -p 1");
    cluster.mqctl(`produce t ${values}`);
    return cluster.json("topic list")[0].topic_id;
  };
  const dialog = page.getByRole("dialog");
  const submit = dialog.locator("[type=submit]");
  const confirm = async (): Promise<void> => {
    await dialog.getByLabel("cannot be undone").fill("t");
    await expect(submit).toBeEnabled();
  };
  const ids = [create("a")];

  for (const [button, values] of [
    ["Delete", "a b"],
    ["Edit retention.ms", "a b c"],
  ]) {
    await test.step(`${button} is refused for a topic that was created again`, async () => {
      await page.goto(`${cluster.url}#/topics/t?tab=configs`);
      await page.reload();
      await press(page, button);
      await confirm();
      cluster.mqctl("topic delete t --yes");
      ids.push(create(values));
      await submit.click();
      await expect(dialog).toContainText(ids.at(-1));
      expect(cluster.json("topic list")).toEqual([expect.objectContaining({ topic_id: ids.at(-1), configs: {} })]);
      await press(page, "Cancel");
    });
  }

  cluster.mqctl("topic delete t --yes");
  await follow(page, "Topics");
  await follow(page, "Trash");
  const row = (index: number) => page.getByRole("row", { name: ids[index] });
  for (const index of ids.keys())
    await expect(row(index).getByRole("cell")).toContainText(["t", ids[index], "1", `${index + 1}`, /^\d+ B$/]);
  await expectUsable(page);

  await row(1).getByRole("button", { name: "Purge" }).click();
  await expect(dialog).toContainText(`ID ${ids[1]}, 2 records`);
  await confirm();
  await submit.click();
  await expect(row(1)).toBeHidden();

  await row(0).getByRole("button", { name: "Restore" }).click();
  await expect(dialog).toContainText(`ID ${ids[0]}, 1 record`);
  await submit.click();
  await expect(row(0)).toBeHidden();
  expect(cluster.json("topic list")).toMatchObject([{ topic_id: ids[0] }]);
  expect(cluster.json("topic trash list")).toMatchObject([{ topic_id: ids[2], record_count: 3 }]);
});

test("the dialogs of a topic show what they delete, and refuse fractions", async ({ page, cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create t -p 1");
  cluster.produce(
    "t",
    Array.from({ length: 10 }, () => ({ value: "x".repeat(1_000) })),
  );
  const dialog = page.getByRole("dialog");
  const submit = dialog.locator("[type=submit]");
  await page.goto(`${cluster.url}#/topics/t?tab=configs`);

  await test.step("a shorter retention", async () => {
    const size = cluster.json("stats topics").total.size_bytes;
    for (const [key, value, expired] of [
      ["retention.ms", "3600000", "0"],
      ["retention.ms", "1", "10"],
      ["retention.bytes", `${Math.round(size * 0.45)}`, "6"],
    ]) {
      await press(page, `Edit ${key}`);
      await dialog.getByLabel("Value", { exact: true }).fill(value);
      await expect(dialog.getByRole("cell")).toHaveText(["0", "10", expired]);
      await press(page, "Cancel");
    }
  });

  await test.step("a trim spares the records that arrive after its preview", async () => {
    await press(page, "Trim");
    await dialog.getByLabel("Delete all records before").fill("end");
    await expect(dialog.getByRole("cell")).toHaveText(["0", "10"]);
    cluster.mqctl("produce t late");
    await dialog.getByLabel("cannot be undone").fill("t");
    await submit.click();
    await expect(dialog).toBeHidden();
    expect(cluster.mqctl("consume t -o start:end")).toBe("late\n");
  });

  for (const [view, button, field, others] of [
    ["topics/t", "Add partitions", "New total", {}],
    ["topics/t", "Trim", "Partition", { "Delete all records before": "end" }],
    ["topics", "Create topic", "Partitions", { Name: "u" }],
    ["topics", "Create topic", "Replicas", { Name: "u" }],
  ] as const) {
    await test.step(`${field} in ${button} is a whole number`, async () => {
      await page.goto(`${cluster.url}#/${view}`);
      await press(page, button);
      for (const [label, value] of Object.entries({ ...others, [field]: "1.5" }))
        await dialog.getByLabel(label, { exact: true }).fill(value);
      await expect(dialog).toContainText("whole number");
      await expect(submit).toBeDisabled();
      await press(page, "Cancel");
    });
  }
});

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { launch, Tab } from "./browser.js";
import { Cluster } from "./cluster.js";

test("a Data job shows the share of its rows that are done, and not that of its submitted tasks", async (t) => {
  const [browser, cluster] = [await launch(), new Cluster(["--cpus", "1"])];
  t.after(() => Promise.all([browser.close(), cluster.close()]));
  await cluster.ready();
  const gate = join(cluster.dir, "gate");
  const { job } = await cluster.run("pipeline.py", gate);
  const tab = await Tab.open(browser, await cluster.link());
  await tab.seesRow("jobs", /pipeline\.py.*[ ~]36%/);

  await tab.go(`job/${job}`);
  await tab.seesRow("operators", /embed\) \| ~?36% \| 360( of ~?1,000)? \| [\d.,K]+ \| ~\d/);
  const bar = tab.page.getByRole("table", { name: "operators" }).getByRole("img").last();
  const filled = await bar.evaluate((element) => (element.firstElementChild?.clientWidth ?? 0) / element.clientWidth);
  assert.ok(Math.abs(filled - 0.36) < 0.01, `${filled} of the bar is filled`);
  await tab.seesRow("functions", /MapBatches\(embed\)/);
  assert.equal(await tab.card("Progress").getByRole("img").count(), 0);

  writeFileSync(gate, "");
  await tab.seesRow("operators", /^<b>guessed<\/b> \| ~99% \| 999 of ~1,000/);
  await tab.seesRow("operators", /^endless \| total unknown \| 7 \|/);
  await tab.go("libraries");
  await tab.seesRow("operators", /embed\) \| 100% \| 1,000/);
  await tab.close();
});

test("a stream shows its lag, and its rate while it runs", async (t) => {
  const [browser, cluster] = [await launch(), new Cluster(["--cpus", "1"])];
  t.after(() => Promise.all([browser.close(), cluster.close()]));
  await cluster.ready();
  const gate = join(cluster.dir, "gate");
  const { job } = await cluster.run("stream.py", gate);
  const tab = await Tab.open(browser, await cluster.link());
  await tab.go(`job/${job}`);
  const card = tab.card("Data: <b>orders</b>");
  await card.getByText(/Messages per second\s*125\s*Lag\s*4,000 messages.*Latest batch\s*0/).waitFor();

  writeFileSync(gate, "");
  await card.getByText(/Lag\s*0 messages\s*Committed\s*6,500 messages.*Bad rows\s*3/).waitFor();
  assert.equal(await card.getByText("Messages per second").count(), 0);
  await tab.close();
});

test("the libraries' long labels are whole, and a killed search has no running trials", async (t) => {
  const [browser, cluster] = [await launch(), new Cluster(["--cpus", "1"])];
  t.after(() => Promise.all([browser.close(), cluster.close()]));
  await cluster.ready();
  const { program } = await cluster.run("labels.py");
  const tab = await Tab.open(browser, await cluster.link());
  await tab.go("libraries");
  await tab.seesRow("trials", /small_objects \| .?running/);
  await tab.seesRow("operators", /small_objects/);
  await tab.seesRow("replicas", /validation/);
  await tab.page.getByRole("img", { name: "an estimated 25% done" }).waitFor();
  const clipped = await tab.page
    .locator("main :is(td, dt, h2, figcaption, figcaption p)")
    .evaluateAll((all) => all.filter((one) => one.scrollWidth > one.clientWidth + 1).map((one) => one.textContent));
  assert.deepEqual(clipped, []);

  await program.kill();
  await tab.seesRow("trials", /small_objects \| .?ended/);
  await tab.page.getByText("1 ended").waitFor();
  await tab.close();
});

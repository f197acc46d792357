import assert from "node:assert/strict";
import { test } from "node:test";

import { launch, Tab } from "./browser.js";
import { Cluster, JOB_LINE } from "./cluster.js";
import { long } from "./framework.js";

test("the page of a job with a million tasks has exact counts, and appears within one second", {
  ...long("it runs a million tasks"),
  timeout: 900_000,
}, async (t) => {
  const cluster = new Cluster(["--cpus", "2"]);
  t.after(() => cluster.close());
  await cluster.ready();
  const program = cluster.python("large.py", "1000000");
  await program.exited;
  const job = await program.printed(JOB_LINE);
  const browser = await launch();
  t.after(() => browser.close());
  const link = await cluster.link();
  const tab = await Tab.open(browser, link);

  // The page measures itself, from the start of a fresh load to the frame that has both the counts and the task stream.
  await tab.page.addInitScript(() => {
    new MutationObserver((_, observer) => {
      if (
        !document.querySelector("table[aria-label=functions]") ||
        !document.querySelector("[aria-label='Task stream'] canvas")
      )
        return;
      observer.disconnect();
      requestAnimationFrame(() => document.body.setAttribute("data-appeared", String(performance.now())));
    }).observe(document, { childList: true, subtree: true });
  });
  await tab.page.goto("about:blank");
  await tab.page.goto(`${new URL(link).origin}/#/job/${job}`);
  const milliseconds = Number(await tab.page.locator("body[data-appeared]").getAttribute("data-appeared"));
  t.diagnostic(`the page appeared after ${Math.round(milliseconds)} ms`);

  await tab.seesRow("functions", /^step \| +\| · \| · \| · \| 999,900 \| 100 \| 1,000,000 /);
  await tab.sees("100 × step KeyError", tab.card("Failures"));
  await tab.close();
  assert.ok(milliseconds < 1000, `the page appeared after ${milliseconds} ms`);
});

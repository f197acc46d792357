import { test } from "node:test";

import { launch, Tab } from "./browser.js";
import { Cluster } from "./cluster.js";
import { long } from "./framework.js";

test(
  "a deployment whose requests fail is a problem that leads to its charts, replicas and logs",
  long("the charts need some ten seconds of traffic"),
  async (t) => {
    const [browser, cluster] = [await launch(), new Cluster()];
    t.after(() => Promise.all([browser.close(), cluster.close()]));
    await cluster.ready();
    await cluster.run("serving.py");
    const tab = await Tab.open(browser, await cluster.link());
    await tab.sees(/\d+% of the requests to default\/Ranker failed in the last minute/, tab.card("Problems"));
    await tab.sees("Show Mobula's own jobs (1)");
    await tab.card("Problems").getByRole("link", { name: "default/Ranker" }).click();
    await tab.seesRow("deployments", /Ranker \| .*failing \| 1 of 1 \| \d+ \| \d+%/);
    await tab.sees(/ValueError: <b>\d+<\/b> is odd/, tab.card("default/Ranker"));
    await tab.sees(/serving\.py", line \d+, in __call__/, tab.card("default/Ranker"));
    for (const name of ["Requests per second", "Errors", "Latency", "Queue length"]) {
      await tab.page.getByRole("figure", { name }).locator("canvas").waitFor();
    }
    await tab.card("default/Ranker").getByRole("link", { name: "Log" }).click();
    await tab.sees("the ranker is loaded", tab.card("Log"));
    await tab.close();
  },
);

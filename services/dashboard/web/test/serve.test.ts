import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";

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

test(
  "stuck replicas, rare errors, failed updates, killed workers and restarted actors are problems, and a good update is none",
  long("a replica is stuck only after ten seconds"),
  async (t) => {
    const [browser, cluster] = [await launch(), new Cluster()];
    t.after(() => Promise.all([browser.close(), cluster.close()]));
    await cluster.ready();
    await cluster.run("troubled.py");
    const good = await cluster.run("troubled.py", "good", "good2", "good3", "good4");
    const tab = await Tab.open(browser, await cluster.link());
    await tab.go(`job/${good.job}`);
    await tab.seesRow("requests", /^good\/Model \| \/good \| .*healthy \| 2 of 2 \| [1-9][\d,]* \| 0 /);
    await tab.go("");
    await tab.sees("Nothing is stuck, and nothing has failed.", tab.card("Problems"));
    assert.doesNotMatch(await cluster.mobula("summary"), /Problems:/);

    const { job } = await cluster.run("troubled.py", "stuck", "failing", "updated", "refused", "restarted");
    const problems = [
      /Replica Model-\w+ of stuck\/Model is stuck: its event loop is blocked/,
      /requests to failing\/Model failed in the last minute.* ValueError: <img src=x> is no number/,
      /The update of application updated has failed, and its previous version serves: 2 replicas of Model .*code 1/,
      /updated\/Model has lost 2 replicas/,
      /3 workers .*have died, the latest on node \w+.*: the worker was killed by SIGKILL/,
      /An actor of \S*Counter .*has restarted once: the worker was killed by SIGKILL/,
      /Application refused could not be deployed: Missing did not start: FileNotFoundError: <img src=x>/,
    ];
    const seesProblems = async (page: Tab) => {
      await page
        .card("Problems")
        .getByRole("button", { name: /more problem/ })
        .click();
      for (const problem of problems) await page.sees(problem, page.card("Problems").getByRole("listitem"));
    };
    await seesProblems(tab);
    for (const words of [["--all"], [], [job]]) {
      const summary = await cluster.mobula("summary", ...words);
      for (const problem of problems) assert.match(summary, problem);
    }
    assert.match(
      await cluster.mobula("summary"),
      new RegExp(`^Job ${job}.*failing/Model +/failing +failing.*FUNCTION`, "s"),
    );
    assert.doesNotMatch(await cluster.mobula("summary", good.job), /Problems:|failing\/Model/);

    await tab.go("libraries?library=serve");
    await tab.seesRow("deployments", /^stuck \| .*stuck \| 1 of 2, 1 stuck /);
    await tab.seesRow("deployments", /^failing \| .*failing \| 2 of 2 \| [\d,]+ \| [\d.]+%/);
    await tab.seesRow("deployments", /^updated \| .*rolled back \| 2 of 2 /);
    await tab.seesRow("deployments", /^refused \| .*deploy failed /);
    await tab.seesRow("replicas", /^Model-\w+ \| .*stuck /);

    await cluster.mobula("report", job, "-o", "report.html");
    const report = await Tab.open(browser, pathToFileURL(join(cluster.dir, "report.html")).href);
    await tab.go(`job/${job}`);
    for (const page of [tab, report]) {
      await seesProblems(page);
      await page.seesRow("requests", /^failing\/Model \| .* \| [1-9][\d,]* \| [1-9]/);
      assert.doesNotMatch(await page.card("Requests").innerText(), /good/);
      const titles = await page.page.getByRole("heading", { level: 2 }).allInnerTexts();
      assert.deepEqual(titles.slice(0, 3), ["Problems", "Requests", "Progress"]);
      await page.close();
    }
  },
);

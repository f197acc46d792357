// One cluster serves all these tests, because starting nodes and programs takes most of their time. They run in order,
// and the last ones break it.

import assert from "node:assert/strict";
import { existsSync, readFileSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, afterEach, before, describe, test } from "node:test";
import { pathToFileURL } from "node:url";

import type { Browser } from "playwright-core";
import { launch, Tab } from "./browser.js";
import { Cluster, eventually, type Process, PYTHON } from "./cluster.js";
import { useShortLease } from "./framework.js";

const MARKUP = "</script><img src=x onerror=alert(1)><!--";
const REFUSED =
  /net::ERR_(CONNECTION_(REFUSED|RESET|CLOSED)|EMPTY_RESPONSE|INCOMPLETE_CHUNKED_ENCODING|CONTENT_LENGTH_MISMATCH|SOCKET_NOT_CONNECTED)/;

describe("the dashboard", () => {
  let cluster: Cluster;
  let browser: Browser;
  let tab: Tab;
  let failing: string;
  let stuck: { job: string; program: Process };
  let large: string;

  before(async () => {
    browser = await launch();
    useShortLease(); // A test waits until a killed node is dead.
    cluster = new Cluster();
    await cluster.ready();
    stuck = await cluster.run("stuck.py");
    // A node remembers only its last 10,000 finished tasks, so the large job runs before the failing one.
    large = (await cluster.run("large.py", "25000")).job;
    const last = await cluster.run("failing.py");
    await last.program.exited;
    failing = last.job;
    tab = await Tab.open(browser, await cluster.link());
  });

  afterEach(() => tab.check());

  after(async () => {
    await browser?.close();
    await cluster?.close();
  });

  /** What the page of the failing job shows is the same live, in a report and in a record. */
  async function seesFailingJob(where: Tab): Promise<void> {
    await where.seesRow("functions", /^parse \| +\| · \| · \| · \| 9 \| 3 \| 12 /);
    await where.sees(`3 × parse ValueError: bad row ${MARKUP}`, where.card("Failures"));
    await where.sees('raise ValueError(f"bad row {MARKUP}")', where.card("Failures"));
    await where.sees(/Last lines\s*parsing part \d+ <\/script>/, where.card("Failures"));
    await where.sees("merge did not run, because an argument had failed", where.card("Failures"));
    await where.sees("9 of 12", where.card("Graph"));
    await where.sees(MARKUP, where.card("Actors"));
    await where.sees(`parsing part 11 ${MARKUP}`, where.card("Log"));
    await where.card("Task stream").locator("canvas").waitFor();
  }

  async function follow(card: string, link: string): Promise<void> {
    await tab.card(card).getByRole("link", { name: link, exact: true }).first().click();
  }

  /** On a busy machine a worker can miss a request for its stacks, so this presses the button again as a user would. */
  async function sampleUntil(frame: string, button: string, card: string): Promise<void> {
    await eventually(`${frame} in ${card}`, async () => {
      const answered = tab.page.waitForResponse(/SampleStacks$/);
      await tab.page.getByRole("button", { name: button }).click();
      return (await (await answered).text()).includes(frame);
    });
    await tab.sees(frame, tab.card(card));
  }

  test("loads less than 150 kB for its first page, and leaves no code in the address", async () => {
    const bytes = await tab.page.evaluate(() =>
      (
        [
          ...performance.getEntriesByType("navigation"),
          ...performance.getEntriesByType("resource"),
        ] as PerformanceResourceTiming[]
      )
        .filter((entry) => !entry.name.includes("/api/"))
        .reduce((sum, entry) => sum + entry.encodedBodySize, 0),
    );
    assert.ok(bytes > 20_000 && bytes < 150_000, `the first page has ${bytes} bytes`);
    assert.match(tab.page.url(), /#\/$/);
  });

  test("begins with the problems, as sentences", async () => {
    const problems = tab.card("Problems");
    await tab.sees(/No node can run 1 task of train in stuck\.py: .*GPU/, problems);
    await tab.sees(/In stuck\.py, Peer\.\w+ waits for Peer\.\w+, which waits for/, problems);
    await tab.sees(
      /3 tasks of parse in failing\.py failed at failing\.py:\d+ with ValueError: bad row <\/script>/,
      problems,
    );
    await tab.sees(/failing\.py failed: the driver raised ValueError: bad row <\/script>/, problems);
    await tab.seesRow("jobs", /^stuck\.py .*running/);
    await tab.sees("CPUs · 4 in all", tab.page.getByRole("figure", { name: "CPUs" }));
    await tab.page.getByRole("figure", { name: "Object store" }).locator("canvas").waitFor();
  });

  // A real node is silent only for some seconds, and running out of memory would disturb other tests. So this test
  // replaces the answers.
  test("says that a node is silent, has restarted, spills or is out of memory, and that failures are left out", async () => {
    const own = await Tab.open(browser, await cluster.link());
    await own.go("logs");
    const [nodeId, jobId] = ["ab".repeat(16), failing].map((id) => Buffer.from(id, "hex").toString("base64"));
    const unixNs = `${Date.now()}000000`;
    const event = (kind: string, message: string) => ({ unixNs, nodeId, jobId, message, kind: `EVENT_KIND_${kind}` });
    const old = { function: "load", count: "9", lastUnixNs: "1" };
    for (const [method, json] of Object.entries({
      ListNodes: { nodes: [{ record: { ref: { nodeId }, status: "NODE_STATUS_ALIVE" }, heardNs: "4000000000" }] },
      ListEvents: {
        events: [
          event("OUT_OF_MEMORY", "worker exited: memory was short"),
          event("OUT_OF_MEMORY", "an earlier one"),
          event("SPILLING", "node spilled 1.0 MiB to disk"),
          event("NODE_RESTARTED", "node started again after it was killed or crashed"),
        ],
      },
      GetProgress: { jobs: [{ jobId, failures: [old, old, old], failuresOmitted: "2", lastFailedUnixNs: unixNs }] },
      GetWaiting: { unixNs },
    })) {
      await own.page.route(`**/api/rpc/${method}`, (route) => route.fulfill({ json }));
    }
    await own.go("");
    for (const sentence of [
      "Node abababab has sent no heartbeat for 4 s.",
      "Node abababab has killed 2 workers, the latest of failing.py, because its machine was short of memory.",
      "Node abababab spilled 1.0 MiB to disk. See what holds memory.",
      "Node abababab started again after it was killed or crashed.",
      "In failing.py, 2 more tasks have failed. Only its 3 largest groups of failures are listed here.",
    ]) {
      await own.sees(sentence, own.card("Problems"));
    }
    const events = [
      event("DISK_FULL", "node has a full disk: /data has 0 B free."),
      event("OPEN_FILES", "node is at or near its limit of 64 open files."),
      event("PEER_UNREACHABLE", "node cannot reach node cd on b at 10.0.0.2:6380."),
    ];
    await own.page.route("**/api/rpc/ListEvents", (route) => route.fulfill({ json: { events } }));
    for (const { message } of events) await own.sees(message.replace("node", "Node abababab"), own.card("Problems"));
    const peerId = Buffer.from("cd".repeat(16), "hex").toString("base64");
    const nodes = [
      {
        record: { ref: { nodeId }, status: "NODE_STATUS_ALIVE" },
        problems: [{ peerId, message: "cannot reach node cd." }],
      },
      { record: { ref: { nodeId: peerId }, status: "NODE_STATUS_ALIVE", address: "10.0.0.2:6380" } },
    ];
    await own.page.route("**/api/rpc/ListNodes", (route) => route.fulfill({ json: { nodes } }));
    await own.go("nodes");
    await own.sees("It cannot reach node cd.");
    await own.sees("Node abababab cannot reach it at 10.0.0.2:6380.");
    await own.page.unrouteAll({ behavior: "ignoreErrors" });
    await own.close();
  });

  test("asks for a job by its id, so that newer jobs cannot hide it", async () => {
    await tab.go("records");
    const id = Buffer.from(large, "hex").toString("base64");
    await Promise.all([
      tab.page.waitForRequest((request) => request.url().endsWith("/ListJobs") && request.postDataJSON().jobId === id),
      tab.go(`job/${large}`),
    ]);
    await tab.sees(/Job large\.py.*exited/);
    await tab.go("");
  });

  test("explains a failing job, and shows its HTML as text", async () => {
    await follow("Jobs", "failing.py");
    await seesFailingJob(tab);
  });

  test("leads from a count to its tasks, and from a task to its error, input and lines", async () => {
    await tab.go(`job/${failing}`);
    await follow("Progress", "3");
    await tab.page.waitForURL(/#\/tasks\?.*state=failed/);
    await tab.page.reload();
    await tab.card("Newest tasks").getByRole("row").nth(3).getByRole("link").first().click();
    await tab.sees(`Task ${MARKUP}`, tab.page.getByRole("heading"));
    await tab.sees("raise ValueError", tab.card("Error"));
    await tab.seesRow("inputs", /\| load \|/);
    await tab.sees(/parsing part (3|7|11) /, tab.card("Log"));
    assert.equal(await tab.card("Log").locator("time").count(), 1, "the task's log has lines of other tasks");
    await tab.sees(/Call site\s*\S*failing\.py:\d+/);
    await tab.sees("API_KEY");
    assert.doesNotMatch(await tab.page.content(), /secret-42/);
  });

  test("opens a task of the stream by keyboard", async () => {
    await tab.go(`job/${failing}`);
    await tab.page.mouse.move(0, 0); // A pointer that leaves the stream clears its selection.
    const stream = tab.card("Task stream");
    await stream.locator("canvas").press("ArrowRight");
    await tab.sees(/Ran for|Failed after|tasks in/, stream.getByRole("status"));
    await tab.page.keyboard.press("Enter");
    await tab.card("Phases").waitFor();
    await tab.page.keyboard.press("4");
    await tab.card("Workers").waitFor();
  });

  test("counts a large job exactly, and says that its list is cut", async () => {
    await tab.go(`job/${large}`);
    await tab.seesRow("functions", /^step \| +\| · \| · \| · \| 24,997 \| 3 \| 25,000 /);
    await follow("Progress", "step");
    await tab.sees(/Showing 50 of [\d,]+ tasks/);
  });

  test("says why a stuck job waits, as a tree", async () => {
    await tab.go(`job/${stuck.job}`);
    await tab.seesRow("groups of waiting tasks", /Infeasible \| train \| 1 /);
    await follow("Waiting", "evaluate");
    await tab.sees(/train.*GPU/, tab.card("Why it is not ready").locator("li[aria-level='2']"));
  });

  test("shows the phases and the inputs of an actor's constructor, after many later tasks", async () => {
    await tab.go(`actors?job=${stuck.job}`);
    await tab.page.getByRole("row", { name: "second" }).getByRole("link").first().click();
    await tab.sees(/Queue\s*[\d.]+ [µm]?s\s*Run\s*[\d.]+ [µm]?s/, tab.card("Constructor"));
    await tab.seesRow("inputs", / B$/);
  });

  test("searches, follows and downloads the logs", async () => {
    await tab.go("logs");
    await tab.page.getByRole("searchbox", { name: "Search all nodes" }).fill("PART 1");
    const lines = tab.page.getByRole("log").locator("time");
    await eventually("the lines of the parts 1, 10 and 11", async () => (await lines.count()) === 3);
    await tab.page.waitForURL(/text=PART\+1/);
    const [file] = await Promise.all([
      tab.page.waitForEvent("download"),
      tab.card("Log").getByRole("button", { name: "Download" }).click(),
    ]);
    assert.equal(readFileSync(await file.path(), "utf8").match(/parsing part 1\d? /g)?.length, 3);

    await tab.go("logs?text=beat");
    await tab.sees(/beat \d+/, tab.card("Log"));
    const newest = () => tab.page.getByRole("log").locator(".text").last().textContent();
    const before = await newest();
    await eventually("new lines", async () => (await newest()) !== before);
  });

  test("shows memory by call site and by holder", async () => {
    await tab.go(`memory?job=${stuck.job}`);
    await tab.seesRow("call sites", /^stuck\.py:\d+ \| put .* 3 MiB /);
    await tab.seesRow("holders", /^driver \d+ .* 3 MiB /);
  });

  test("draws a flame graph of a function", async () => {
    await tab.go("profile?function=watch&seconds=1");
    await sampleUntil("wait_for_file", "Record a profile", "Flame graph");
    await tab.page.getByRole("button", { name: /^wait_for_file/ }).click();
    await tab.sees(/% in wait_for_file/);
  });

  test("lists the trials of Tune, the best first", async () => {
    await cluster.run("search.py", join(cluster.dir, "results"));
    await tab.go("libraries");
    await tab.sees(/terminated.*0\.25.*rate=0\.75/, tab.card("Tune: rates").getByRole("row").nth(1));
  });

  test("draws the metrics of each trial, and links a trial to only its own lines", async () => {
    const card = tab.card("Tune: rates");
    await card.getByRole("img", { name: "100% done" }).waitFor();
    await card.getByRole("figure", { name: "<img src=x onerror=alert(1)>" }).waitFor();
    const ends = await card.getByRole("figure", { name: "loss" }).locator("title").allTextContents();
    assert.match(ends.sort().join(), /^descend_\w+: 0.75 at iteration 3,descend_\w+: 0.25 at iteration 3$/);
    await card.getByRole("link", { name: "Log" }).first().click();
    await tab.sees("descending at 0.75", tab.card("Log"));
    assert.doesNotMatch(await tab.card("Log").innerText(), /descending at 0.25/);
  });

  test("shows only commands that work", async () => {
    const commands = new Set<string>();
    for (const [route, last] of [
      ["", "Events"],
      [`job/${stuck.job}`, "Actors"],
      ["nodes", "Demand"],
      [`tasks?job=${failing}&state=failed&function=parse`, "Newest tasks"],
      ["actors?state=alive&class=Peer", "Newest actors"],
      [`logs?text=part&job=${failing}&stream=out`, "Log"],
      [`memory?job=${stuck.job}`, "By holder"],
      ["profile?seconds=0.1", "Flame graph"],
      ["libraries", "Tune: rates"],
      ["logs", "Log"],
    ] as const) {
      await tab.go(route);
      await tab.card(last).waitFor();
      const titles = await tab.page
        .locator("[title^='Copy: ']")
        .evaluateAll((buttons) => buttons.map((button) => button.getAttribute("title")));
      for (const title of titles) commands.add(title?.replace("Copy: mobula ", "") ?? "");
    }
    assert.ok(commands.size > 12, [...commands].join("\n"));
    await Promise.all([...commands].map((command) => cluster.mobula(...command.split(" "))));
  });

  test("polls at most once a second, and not while the tab is hidden", async () => {
    const own = await Tab.open(browser, await cluster.link());
    await own.page.clock.install();
    await own.go("logs?text=nothing");
    await own.sees("No line matches", own.card("Log"));
    const polls = () => own.requests.filter((url) => url.endsWith("/SearchLogs")).length;
    const setHidden = (hidden: boolean) =>
      own.page.evaluate((value) => {
        Object.defineProperty(document, "hidden", { value, configurable: true });
        document.dispatchEvent(new Event("visibilitychange"));
      }, hidden);
    // Each round lets the answers arrive, and then moves the page's clock on.
    const pass = async (rounds: number, milliseconds: number) => {
      for (let round = 0; round < rounds; round++) {
        await own.page.evaluate(() => fetch("api/session").then(() => {}));
        await own.page.clock.runFor(milliseconds);
      }
    };

    // A time in the past is refused.
    await own.page.clock.pauseAt((await own.page.evaluate(() => Date.now())) + 3_600_000);
    await pass(1, 1);
    let before = polls();
    await pass(9, 100);
    assert.ok(polls() - before <= 2, `${polls() - before} polls within one second`);

    await setHidden(true);
    await pass(1, 1000);
    before = polls();
    await pass(6, 1000);
    assert.ok(polls() - before <= 1, `${polls() - before} polls while the tab was hidden`);

    before = polls();
    await setHidden(false);
    await own.page.clock.resume();
    await eventually("a poll of the visible tab", () => polls() > before);
    await own.close();
  });

  test("asks for a login, offers a reader no action, and says when the login has expired", async () => {
    const link = await cluster.link("--read-only");
    const reader = await Tab.open(browser, `${new URL(link).origin}/#/job/${stuck.job}`);
    const field = reader.page.getByLabel("Or paste");
    await field.fill("wrong");
    await field.press("Enter");
    await reader.page.getByRole("status").waitFor();
    await field.fill(link);
    await field.press("Enter");
    await reader.sees(/Job stuck\.py.*running/);
    await reader.sees("Read-only");
    assert.equal(await reader.page.getByRole("button", { name: "Stop job" }).count(), 0);

    await reader.page.context().clearCookies();
    await reader.sees("Your login has expired");
    await reader.close();
  });

  test("shows whether an actor is durable, and the size and the age of its checkpoint", async () => {
    const { job, program } = await cluster.run("saving.py");
    await tab.go(`actors?job=${job}`);
    await tab.page.getByRole("row", { name: "cart" }).getByRole("link").first().click();
    await tab.sees(/Durable\s*yes\s*Checkpoint\s*200 KiB, saved [\d.]+ s ago/);
    await program.kill();
  });

  test("cancels a task, kills an actor and stops a job, each after a confirmation", async () => {
    await tab.go(`tasks?job=${stuck.job}&function=watch`);
    await tab.card("Newest tasks").getByRole("row").nth(1).getByRole("link").first().click();
    await tab.card("Current stack").locator("details, .warn, .bad").first().waitFor();
    await sampleUntil("wait_for_file", "Refresh", "Current stack");
    await tab.page.getByRole("button", { name: "Cancel task…" }).click();
    await tab.page.getByRole("button", { name: "Go back" }).click();
    assert.ok(!tab.requests.some((url) => url.endsWith("/Stop")), "the task was cancelled without a confirmation");
    await tab.confirm("Cancel task");
    await stuck.program.printed(/watch failed: .*cancelled/);

    await tab.go(`actors?job=${stuck.job}`);
    await tab.page.getByRole("row", { name: "first" }).getByRole("link").first().click();
    await tab.confirm("Kill actor");
    await tab.sees("dashboard", tab.card("Cause of death"));
    await stuck.program.printed(/ask failed: /);

    await tab.go(`job/${stuck.job}`);
    await tab.confirm("Stop job");
    await tab.sees(/Job stuck\.py.*stopped/);
    await stuck.program.exited;
  });

  test("opens a report without a network, and says if the report is truncated", async () => {
    const file = join(cluster.dir, "report.html");
    await cluster.mobula("report", failing, "-o", file);
    const report = await Tab.open(browser, pathToFileURL(file).href);
    await seesFailingJob(report);
    await report.card("Problems").getByRole("link", { name: "parse" }).click();
    await report.sees("raise ValueError", report.card("Error"));
    for (const section of ["Tasks", "Actors", "Nodes", "Logs", "Memory", "Libraries"]) {
      await report.page.getByRole("navigation").getByRole("link", { name: section }).click();
      await report.page.getByRole("heading", { level: 1, name: section }).waitFor();
      await report.check();
    }
    assert.equal(report.requests.length, 1);

    const largeFile = join(cluster.dir, "large.html");
    await cluster.mobula("report", large, "-o", largeFile);
    const cut = await Tab.open(browser, pathToFileURL(largeFile).href);
    await cut.go("tasks");
    await cut.sees(/Showing 50 of \d+,\d{3} tasks/);
    await cut.close();

    const html = readFileSync(file, "utf8");
    assert.doesNotMatch(html, /secret-42/);
    writeFileSync(file, html.replace(/(id="mobula-record">.{500})[^<]*/, "$1"));
    await report.page.reload();
    await report.sees("truncated or damaged", report.page.getByRole("alert"));
    await report.close();
  });

  test("lists the submissions, and shows their commands as text", async () => {
    await assert.rejects(cluster.mobula("submit", "--submission-id", "nightly", "--", "sh", "-c", "exit 3", MARKUP), {
      code: 3,
    });
    await tab.page.getByRole("navigation").getByRole("link", { name: "Submissions" }).click();
    await tab.seesRow("submissions", /nightly \| .*failed \| 3 \| .*exit 3.*<img src=x/);
  });

  test("lists the job of a failed submission as failed, and links to its log", async () => {
    const command = `"$0" -c 'import mobula; mobula.init()'; echo "no space $1"; exit 4`;
    await assert.rejects(
      cluster.mobula("submit", "--submission-id", "Late", "--", "sh", "-c", command, PYTHON, MARKUP),
      { code: 4 },
    );
    const submitted = async (...flags: string[]) => {
      const { jobs } = JSON.parse(await cluster.mobula("list", "jobs", "--json", ...flags)) as {
        jobs: Record<string, unknown>[];
      };
      return jobs.filter((job) => job.submission_id).map((job) => `${job.submission_id} ${job.state} ${job.internal}`);
    };
    await eventually(
      "all have failed",
      async () => String(await submitted("--internal")) === "Late failed false,Late failed true,nightly failed true",
    );
    assert.deepEqual(await submitted(), ["Late failed false"]);
    assert.deepEqual(await submitted("--internal", "--state", "succeeded"), []);
    await tab.go("");
    await tab.sees("Show Mobula's own jobs (2)");
    await tab.seesRow("jobs", /Late \| Python \| .*failed/);
    await follow("Problems", "Late");
    await tab.sees(`no space ${MARKUP}`, tab.card("Log"));
    await tab.page.getByTitle(/^job /).click();
    await tab.sees("its submission Late has failed with exit code 4");
  });

  test("lists failures after the successes around them are forgotten, and says that their messages differ", async () => {
    await tab.go(`tasks?job=${large}&state=failed`);
    await tab.sees(/3 ×.*KeyError: 0\s+and other messages/s, tab.card("Failures"));
    await tab.seesRow("tasks", /failed.*KeyError: 0$/);
  });

  test("drains a node, and reports a node that was killed", async () => {
    const [drained, killed] = await Promise.all([cluster.join("--cpus", "1"), cluster.join("--cpus", "1")]);
    await killed.kill();
    await tab.go("nodes");
    await tab.confirm("Drain", tab.page.getByRole("article", { name: drained.id.slice(0, 8) }));
    await drained.exited();
    await tab.go("");
    await tab.sees(`Node ${killed.id.slice(0, 8)} is dead: `, tab.card("Problems"));
    assert.ok(
      !(await tab.card("Problems").innerText()).includes(`${drained.id.slice(0, 8)} is dead`),
      "a drained node is no problem",
    );
    await follow("Problems", killed.id.slice(0, 8));
    await tab.sees("It has been dead since", tab.page.getByRole("article"));
  });

  test("says when the leader is lost, and keeps its data when its own node dies", async () => {
    // The last test needs these records, which the head writes in the background.
    for (const job of [failing, large]) {
      const file = join(cluster.history, `job-${job}.jsonl`);
      await eventually(
        `a complete ${file}`,
        () => existsSync(file) && readFileSync(file, "utf8").includes('"complete":true'),
      );
    }
    const second = await cluster.join("--cpus", "0", "--control");
    await tab.go("nodes");
    await tab.sees(/voting.*voting/s, tab.card("Control plane"));
    await second.kill();
    await tab.sees("The control plane has no leader", tab.page.getByRole("alert"));

    await cluster.head.kill();
    await tab.sees("The node that serves this dashboard does not answer", tab.page.getByRole("alert"));
    await tab.sees("voting", tab.card("Control plane"));
    await tab.page.goto("about:blank");
    await tab.check(REFUSED);
  });

  test("shows the records without a cluster, and says which one is truncated", async () => {
    const cut = join(cluster.history, `job-${large}.jsonl`);
    truncateSync(cut, statSync(cut).size >> 1);
    const server = cluster.start("dashboard", cluster.history, "--no-browser", "--dashboard-port", "0");
    const records = await Tab.open(browser, await server.printed(/(http:\S+#code=\S+)\n/));
    await records.page.getByRole("link", { name: "failing.py" }).click();
    await seesFailingJob(records);
    await records.go(`?record=${large}`);
    await records.sees(/truncated/, records.page.locator("[role=status], [role=alert]"));
    await records.close();
  });
});

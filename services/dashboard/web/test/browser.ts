// Chromium for the browser tests.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";

import { type Browser, chromium, type Locator, type Page } from "playwright-core";

import { eventually, PATIENCE_MS } from "./cluster.js";

export function launch(): Promise<Browser> {
  const executablePath = (process.env.PATH ?? "")
    .split(delimiter)
    .flatMap((dir) => ["chromium", "chromium-browser", "google-chrome"].map((name) => join(dir, name)))
    .find((path) => existsSync(path));
  assert.ok(executablePath, "the dashboard's tests need chromium on PATH; on Debian, run apt-get install chromium");
  // Chromium itself must contact nobody. The resolver rule also holds for requests that no page makes.
  const offline = [
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-quic",
    "--no-proxy-server",
  ];
  const args = [
    ...offline,
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    "--disable-gpu",
    "--no-first-run",
  ];
  return chromium.launch({ executablePath, args });
}

/** Tab is a page with its own cookies. It notes everything that a page must never do. */
export class Tab {
  readonly page: Page;
  /** The addresses of its requests. */
  readonly requests: string[] = [];
  #faults: string[] = [];

  private constructor(page: Page, origin: string) {
    this.page = page;
    page.setDefaultTimeout(PATIENCE_MS);
    page.on(
      "console",
      (message) => ["error", "warning"].includes(message.type()) && this.#faults.push(`console: ${message.text()}`),
    );
    page.on("pageerror", (error) => this.#faults.push(`exception: ${error.stack}`));
    page.on("dialog", (dialog) => {
      this.#faults.push(`injected script: ${dialog.message()}`);
      dialog.dismiss();
    });
    page.on("request", (request) => {
      this.requests.push(request.url());
      if (
        !request
          .url()
          .replace(/^blob:/, "")
          .startsWith(origin)
      )
        this.#faults.push(`request to another host: ${request.url()}`);
    });
  }

  /** Opens an address in a window as large as a laptop's. A file is opened without any network. */
  static async open(browser: Browser, address: string): Promise<Tab> {
    const offline = address.startsWith("file:");
    const context = await browser.newContext({ viewport: { width: 1280, height: 800 }, offline });
    const tab = new Tab(await context.newPage(), offline ? address : `${new URL(address).origin}/`);
    await tab.page.goto(address);
    await tab.page.locator("main :is(h1, [role=alert])").first().waitFor();
    return tab;
  }

  /** Goes to a route, such as "job/ID". */
  async go(route: string): Promise<void> {
    await this.page.evaluate(
      (hash) =>
        new Promise((resolve) => {
          if (location.hash === hash) return resolve(undefined);
          addEventListener("hashchange", () => setTimeout(resolve), { once: true });
          location.hash = hash;
        }),
      `#/${route}`,
    );
  }

  card(title: string): Locator {
    return this.page.getByRole("region", { name: title, exact: true });
  }

  /** Waits until a part of the page has a text. If it never does, the error has the text of the whole page. */
  async sees(text: string | RegExp, within: Locator = this.page.locator("body")): Promise<void> {
    try {
      await within.filter({ hasText: text }).first().waitFor();
    } catch {
      assert.fail(
        `${text} is not on the page:\n${await this.page.locator("body").innerText()}\n${this.#faults.join("\n")}`,
      );
    }
  }

  /** Waits until a table has a row whose cells, joined by " | ", match. */
  async seesRow(table: string, pattern: RegExp): Promise<void> {
    const match = ([name, source]: string[]) =>
      [...document.querySelectorAll<HTMLTableRowElement>(`table[aria-label="${name}"] tr`)].some((row) =>
        new RegExp(source ?? "").test([...row.cells].map((cell) => cell.textContent?.trim()).join(" | ")),
      );
    await eventually("the row appears", () => this.page.evaluate(match, [table, pattern.source])).catch(
      async (cause) => {
        throw new Error(`no row of ${table} matches ${pattern}:\n${await this.page.locator("body").innerText()}`, {
          cause,
        });
      },
    );
  }

  /** Presses the button of an action, and then the one that confirms it. */
  async confirm(action: string, within: Locator = this.page.locator("main")): Promise<void> {
    await within.getByRole("button", { name: `${action}…` }).click();
    await this.page.getByRole("dialog").getByRole("button", { name: action }).click();
  }

  /** Fails if the page has logged an error, run injected markup, or asked another host since the last check. */
  async check(allowed?: RegExp): Promise<void> {
    const faults = this.#faults.filter((fault) => !allowed?.test(fault));
    this.#faults = [];
    assert.deepEqual(faults, []);
    assert.equal(await this.page.locator("img").count(), 0, "a user's text has become markup");
    assert.equal(await this.page.getByText("cannot be shown").count(), 0, "a part of the page has crashed");
  }

  async close(allowed?: RegExp): Promise<void> {
    await this.check(allowed);
    await this.page.context().close();
  }
}

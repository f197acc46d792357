// Keeps the metrics of this process, and writes them to the folder from which its node serves them. The Go package
// services/metrics defines the format.

import { randomBytes } from "node:crypto";
import { existsSync, renameSync, writeFileSync } from "node:fs";
import { createServer, type Server } from "node:net";
import { dirname, join } from "node:path";

import { invalid } from "./options.js";
import { loading, runOutside } from "./task.js";

const DELAY_MS = 500; // how long changes are collected before they are written
const SERIES = 10_000; // more combinations of tags in one metric are a mistake, such as an id as a tag
const SOCKET_PATH_BYTES = 103; // the limit on macOS; that on Linux is 107

/** What a report says about a metric, apart from its series. */
interface Definition {
  readonly name: string;
  readonly kind: "counter" | "gauge" | "histogram";
  readonly help: string;
  readonly tags: readonly string[];
  readonly bounds: readonly number[];
}

const metrics = new Map<string, Metric>();
let report: Report | undefined;

/** A metric of this process, with one series for each combination of tag values. */
export class Metric {
  readonly #definition: Definition;
  readonly #series = new Map<string, { readonly tags: readonly string[]; readonly values: number[] }>();

  private constructor(definition: Definition) {
    this.#definition = definition;
  }

  /** Returns the metric with that definition, and creates it if necessary. */
  static of(definition: Definition): Metric {
    const metric = metrics.get(definition.name) ?? new Metric(definition);
    const shape = ({ kind, tags, bounds }: Definition) => JSON.stringify([kind, tags, bounds]);
    if (shape(metric.#definition) !== shape(definition))
      throw invalid(`the metric ${definition.name} exists with another kind, tags or bounds`);
    metrics.set(definition.name, metric);
    return metric;
  }

  /**
   * Lets `change` update a series. A histogram has the count of each bucket and then the sum, and the other kinds have
   * one value.
   */
  record(given: Readonly<Record<string, string>> | undefined, change: (values: number[]) => void): void {
    const { name, kind, tags: names, bounds } = this.#definition;
    const tags = names.map((tag) => given?.[tag]).filter((value) => typeof value === "string");
    if (tags.length !== names.length || Object.keys(given ?? {}).length !== names.length) {
      throw invalid(`the metric ${name} needs a string for exactly these tags: [${names.join(", ")}]`);
    }
    if (loading()?.hasCalledInit) return; // The driver runs this code too, and records the value.
    const key = JSON.stringify(tags);
    let series = this.#series.get(key);
    if (!series) {
      if (this.#series.size >= SERIES)
        throw invalid(`the metric ${name} has ${SERIES} combinations of tags: do not use ids as tags`);
      series = { tags, values: new Array<number>(kind === "histogram" ? bounds.length + 2 : 1).fill(0) };
      this.#series.set(key, series);
    }
    change(series.values);
    report?.changed();
  }

  toJSON(): object {
    const series = [...this.#series.values()].map(({ tags, values }) => ({
      tags,
      values: values.map((n) => (Number.isFinite(n) ? n : String(n))),
    }));
    return { ...this.#definition, series };
  }
}

/**
 * Reports the metrics to the node at an address from now on, if that node serves metrics. `worker` is the id of this
 * process; a driver has none.
 */
export function reportMetrics(address: string, worker: Uint8Array = new Uint8Array()): void {
  const folder = join(dirname(address.replace(/^unix:/, "")), "metrics");
  if (report?.isIn(folder)) return; // A second report to the same node would count everything twice.
  report?.close();
  report = existsSync(folder) ? new Report(folder, Buffer.from(worker).toString("hex")) : undefined;
  if (metrics.size > 0) report?.changed();
}

/** The files of this process in a node's folder. They are created with the first change. */
class Report {
  readonly #path: string;
  readonly #worker: string;
  #isOpen = false;
  #server: Server | undefined;
  readonly #onExit = () => this.#write();
  #timer: NodeJS.Timeout | undefined;

  constructor(folder: string, worker: string) {
    this.#path = join(folder, randomBytes(5).toString("hex"));
    this.#worker = worker;
  }

  /** Reports whether the files are in a folder. A node that restarts empties its folder. */
  isIn(folder: string): boolean {
    return dirname(this.#path) === folder && existsSync(this.#path);
  }

  close(): void {
    clearTimeout(this.#timer);
    this.#server?.close();
    process.off("exit", this.#onExit);
  }

  changed(): void {
    if (this.#timer) return;
    runOutside(() => {
      if (!this.#isOpen) this.#open();
      this.#timer = setTimeout(() => this.#write(), DELAY_MS).unref();
    });
  }

  /**
   * Listens on a socket, by which the node can tell that this process runs. Other clients lock a file, which Node.js
   * cannot do.
   */
  #open(): void {
    this.#isOpen = true;
    const warn = (why: string) => process.emitWarning(`the metrics of this process are not reported: ${why}`);
    if (Buffer.byteLength(this.#path) > SOCKET_PATH_BYTES)
      return warn(`${this.#path} is too long for a socket; give the node a shorter directory`);
    this.#server = createServer((socket) => socket.destroy())
      .on("error", (error) => warn(error.message))
      .listen({ path: this.#path, exclusive: true })
      .unref();
    process.once("exit", this.#onExit);
  }

  #write(): void {
    this.#timer = undefined;
    // Without the socket, the node would count each write as another process.
    if (report !== this || !existsSync(this.#path)) return;
    // The node reads only the first 16 MiB. With the shortest metrics first, a metric with very many series hides no
    // other metric.
    const texts = [...metrics.values()].map((metric) => JSON.stringify(metric)).sort((a, b) => a.length - b.length);
    try {
      writeFileSync(`${this.#path}.new`, `{"worker":"${this.#worker}","metrics":[${texts.join(",")}]}`);
      renameSync(`${this.#path}.new`, `${this.#path}.json`);
    } catch {
      // The node has stopped or its disk is full. Metrics must not fail the program, and the next change writes all of
      // them again.
    }
  }
}

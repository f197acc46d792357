// Counters, gauges and histograms of the program. A node that has a metrics port serves those of all its processes.

import { Metric } from "./metrics-report.js";
import { invalid, refuseUnknown } from "./options.js";

/** Options of a metric. */
export interface Options<Tag extends string> {
  readonly description?: string;
  /** The names of the tags. Every record gives a value for each of them. */
  readonly tags?: readonly Tag[];
}

/** The last argument of a record: the values of the metric's tags, if it has any. */
export type Tags<Tag extends string> = [Tag] extends [never] ? [] : [tags: Readonly<Record<Tag, string>>];

/** A number that only grows. The node sums it over all processes, including those that have exited. */
export interface Counter<Tag extends string = never> {
  add(amount: number, ...tags: Tags<Tag>): void;
}

/** A number that goes up and down. The node shows it for each running process. */
export interface Gauge<Tag extends string = never> {
  set(value: number, ...tags: Tags<Tag>): void;
}

/** Counts how many values fall into each bucket. The node sums it like a counter. */
export interface Histogram<Tag extends string = never> {
  observe(value: number, ...tags: Tags<Tag>): void;
}

/** Returns the counter of that name. It throws if the process has a different metric of that name. */
export function counter<Tag extends string = never>(name: string, options: Options<Tag> = {}): Counter<Tag> {
  const metric = define("counter", name, options, []);
  return {
    add: (amount, ...[tags]) => {
      if (!(Number.isFinite(amount) && amount >= 0))
        throw new RangeError(`${amount} cannot be added to the counter ${name}`);
      metric.record(tags, (values) => increase(values, 0, amount));
    },
  };
}

/** Returns the gauge of that name. It throws if the process has a different metric of that name. */
export function gauge<Tag extends string = never>(name: string, options: Options<Tag> = {}): Gauge<Tag> {
  const metric = define("gauge", name, options, []);
  return {
    set: (value, ...[tags]) => {
      if (typeof value !== "number") throw new TypeError(`the value of the gauge ${name} is not a number`);
      metric.record(tags, (values) => values.fill(value));
    },
  };
}

/**
 * Returns the histogram of that name. `bounds` are the inclusive upper bounds of its buckets, in ascending order. A
 * last bucket has the other values.
 */
export function histogram<Tag extends string = never>(
  name: string,
  bounds: readonly number[],
  options: Options<Tag> = {},
): Histogram<Tag> {
  if (
    bounds.length === 0 ||
    !bounds.every((bound, i) => Number.isFinite(bound) && bound > (bounds[i - 1] ?? -Infinity))
  ) {
    throw invalid(`the bounds of the histogram ${name} must be finite numbers in ascending order`);
  }
  const upper = [...bounds, Infinity];
  const metric = define("histogram", name, options, [...bounds]);
  return {
    observe: (value, ...[tags]) => {
      if (!Number.isFinite(value)) throw new RangeError(`the histogram ${name} cannot observe ${value}`);
      const bucket = upper.findIndex((bound) => value <= bound);
      metric.record(tags, (values) => {
        increase(values, bucket, 1);
        increase(values, upper.length, value);
      });
    },
  };
}

function define(
  kind: "counter" | "gauge" | "histogram",
  name: string,
  options: Options<string>,
  bounds: readonly number[],
): Metric {
  refuseUnknown(options, ["description", "tags"]);
  const { description = "", tags = [] } = options;
  const wrong = [name, ...tags].find((one) => !/^[a-zA-Z_][a-zA-Z0-9_]*$/.test(one));
  if (wrong !== undefined)
    throw invalid(`"${wrong}" cannot name a metric or a tag: use letters, digits and underscores, and no digit first`);
  return Metric.of({ name, kind, help: description, tags: [...new Set(tags)].sort(), bounds });
}

function increase(values: number[], index: number, amount: number): void {
  values[index] = (values[index] ?? 0) + amount;
}

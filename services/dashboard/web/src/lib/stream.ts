// The geometry and the drawing of the task stream.

import type { TaskLaneJson, TaskSpanJson } from "../gen/mobula/v1/activity_pb";
import { fitText } from "./canvas";
import { duration, num, shortName, timeOfDay } from "./format";
import { hex } from "./ids";
import { ink } from "./theme.svelte";

const AXIS_HEIGHT = 20;
const LANES_HEIGHT = 264;
const LABELLED_ROW = 11;

/** Stream is some lanes in a window of time, at a width in pixels. */
export class Stream {
  readonly lanes: TaskLaneJson[];
  readonly from: number;
  readonly to: number;
  readonly width: number;
  readonly height: number;
  readonly row: number;
  /** The width of the lanes' names. */
  readonly gutter: number;
  readonly #severalNodes: boolean;

  constructor(lanes: TaskLaneJson[], from: number, to: number, width: number) {
    this.lanes = lanes;
    this.from = from;
    this.to = Math.max(to, from + 1000);
    this.width = width;
    this.row = Math.max(2, Math.min(20, Math.floor(LANES_HEIGHT / lanes.length)));
    this.height = this.row * lanes.length + AXIS_HEIGHT;
    this.#severalNodes = lanes.some((lane) => lane.nodeId !== lanes[0]?.nodeId);
    this.gutter = this.#severalNodes ? 132 : 76;
  }

  x(unixNs: number): number {
    return (
      this.gutter + Math.min(1, Math.max(0, (unixNs - this.from) / (this.to - this.from))) * (this.width - this.gutter)
    );
  }

  timeAt(x: number): number {
    return this.from + Math.min(1, Math.max(0, (x - this.gutter) / (this.width - this.gutter))) * (this.to - this.from);
  }

  /**
   * Returns the left edge and the width of a span. Every span is at least one pixel wide, and one with a failure three.
   */
  extent(span: TaskSpanJson): [left: number, width: number] {
    const left = this.x(num(span.begunUnixNs));
    const width = Math.max(span.failed ? 3 : 1, this.x(num(span.begunUnixNs) + num(span.lengthNs)) - left);
    return [Math.min(left, this.width - width), width];
  }

  spans(lane: number): TaskSpanJson[] {
    return (this.lanes[lane]?.spans ?? []).filter(
      (span) => num(span.begunUnixNs) <= this.to && num(span.begunUnixNs) + num(span.lengthNs) >= this.from,
    );
  }

  /** Returns the span of a lane that is nearest to x, if it is within `reach` pixels. */
  nearest(lane: number, x: number, reach: number): TaskSpanJson | undefined {
    let best: TaskSpanJson | undefined;
    let least = reach;
    for (const span of this.spans(lane)) {
      const [left, width] = this.extent(span);
      const distance = Math.max(left - x, x - left - width, 0);
      if (distance <= least) [best, least] = [span, distance];
    }
    return best;
  }

  draw(context: CanvasRenderingContext2D, colorOf: (name: string) => string): void {
    this.#drawAxis(context);
    let labelled = Number.NEGATIVE_INFINITY;
    this.lanes.forEach((lane, index) => {
      const top = index * this.row;
      if (top - labelled >= LABELLED_ROW && lane.workerId !== this.lanes[index - 1]?.workerId) {
        labelled = top;
        context.fillStyle = ink().muted;
        const node = this.#severalNodes ? `${hex(lane.nodeId).slice(0, 8)} · ` : "";
        fitText(context, `${node}pid ${lane.pid}`, 0, top + Math.max(this.row, LABELLED_ROW) / 2, this.gutter - 4);
      }
      // Failures come last, so that no neighbour covers them.
      for (const span of this.spans(index).sort((a, b) => num(a.failed) - num(b.failed)))
        this.#drawSpan(context, span, top, colorOf);
    });
  }

  #drawSpan(
    context: CanvasRenderingContext2D,
    span: TaskSpanJson,
    top: number,
    colorOf: (name: string) => string,
  ): void {
    const [left, full] = this.extent(span);
    const width = full > 3 ? full - 1 : full;
    const margin = this.row >= 8 ? 2 : 0;
    const height = this.row - margin * 2;
    const allFailed = num(span.failed) >= (span.count ?? 1);
    const density = num(span.count) > 1 ? 0.35 + (0.65 * num(span.busyNs)) / (num(span.lengthNs) || 1) : 1;
    context.globalAlpha = span.running ? 0.45 : Math.min(1, density);
    context.fillStyle = allFailed ? ink().bad : colorOf(span.function ?? "");
    context.fillRect(left, top + margin, width, height);
    context.globalAlpha = 1;
    if (span.failed) {
      // A failure also has a mark that is taller than the other bars.
      context.fillStyle = ink().bad;
      context.fillRect(left + width - 3, top, 3, this.row);
    }
    if (height >= 12 && width > 12) {
      context.fillStyle = allFailed ? ink().card : span.running ? ink().text : "#0b1118";
      const name = shortName(span.function);
      const label = span.failed ? "✕" : width > 90 || context.measureText(name).width < width - 8 ? name : "";
      fitText(context, label, left + 3, top + this.row / 2 + 0.5, width - 4);
    }
  }

  #drawAxis(context: CanvasRenderingContext2D): void {
    const bottom = this.height - AXIS_HEIGHT;
    const least = ((this.to - this.from) * 110) / (this.width - this.gutter);
    const power = 10 ** Math.floor(Math.log10(least));
    const steps =
      least > 1e10
        ? [15, 30, 60, 120, 300, 600, 1800, 3600, 21_600, 86_400].map((s) => s * 1e9)
        : [1, 2, 5, 10].map((n) => n * power);
    const step = steps.find((candidate) => candidate >= least) ?? least;
    for (let tick = 0; tick <= (this.to - this.from) / step; tick++) {
      const x = Math.round(this.x(this.from + tick * step));
      context.fillStyle = ink().grid;
      context.fillRect(x, 0, 1, bottom + 4);
      context.fillStyle = ink().muted;
      const label = tick ? `+${duration(tick * step)}` : timeOfDay(this.from);
      if (x + context.measureText(label).width < this.width) context.fillText(label, x, bottom + 12);
    }
  }
}

// Draws an Experiment (tunereport.go). Whatever comes from the data is set as textContent, never as markup.
"use strict";

const WIDTH = 1100;
const HEIGHT = 340;
const AXIS_WIDTH_MIN = 120;
const LABELS_MAX = 16;

const byId = (id) => document.getElementById(id);
const experiment = JSON.parse(byId("data").textContent);
const trials = experiment.trials;
const distinct = (values) => [...new Set(values)];
const searched = distinct(trials.flatMap((trial) => Object.keys(trial.config)))
  .filter((name) => distinct(trials.map((trial) => trial.config[name])).length > 1)
  .sort();

function add(parent, tag, attributes = {}, text = "") {
  const element = document.createElementNS(parent.namespaceURI, tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.textContent = text;
  return parent.appendChild(element);
}

function shown(value, most = 40) {
  if (typeof value !== "number") return value?.length > most ? `${value.slice(0, most - 1)}…` : (value ?? "none");
  const rounded = Number(value.toPrecision(4));
  if (value !== 0 && (Math.abs(value) < 1e-4 || Math.abs(value) >= 1e7)) return rounded.toExponential();
  return String(Number.isInteger(value) ? value : rounded);
}

const extent = (values) =>
  values.reduce(([low, high], v) => [Math.min(low, v), Math.max(high, v)], [Infinity, -Infinity]);
const described = (trial) => searched.map((name) => `${name} = ${shown(trial.config[name])}`).join(", ");

// Returns about five round numbers from low to high.
function ticks(low, high, whole) {
  if (!(low < high)) return low === high ? [low] : [];
  const unit = 10 ** Math.floor(Math.log10((high - low) / 7));
  const step = Math.max(whole ? 1 : 0, unit * [1, 2, 5, 10].find((factor) => (high - low) / (unit * factor) <= 7));
  const first = Math.ceil(low / step);
  return Array.from({ length: Math.floor(high / step) - first + 1 }, (_, i) => (first + i) * step);
}

// A scale places values between two coordinates, and says which to label.
function numberScale(values, from, to, log) {
  const [low, high] = extent(values);
  const warp = log ? Math.log10 : (value) => value;
  const decades = log && high / low >= 100;
  return {
    at: (value) =>
      low < high ? from + ((to - from) * (warp(value) - warp(low))) / (warp(high) - warp(low)) : (from + to) / 2,
    labels: decades
      ? ticks(warp(low), warp(high), true).map((power) => 10 ** power)
      : ticks(low, high, values.every(Number.isInteger)),
  };
}

function parameterScale(values, from, to) {
  const numbers = values.every((value) => typeof value === "number");
  const kinds = distinct(values).sort(numbers ? (a, b) => a - b : undefined);
  if (numbers && kinds.length > 8) {
    const [low, middle, high] = [kinds[0], kinds[kinds.length >> 1], kinds.at(-1)];
    return numberScale(kinds, from, to, low > 0 && middle - low < (high - low) / 5);
  }
  return {
    at: (value) => from + ((to - from) * (kinds.indexOf(value) + 0.5)) / kinds.length,
    labels: kinds.filter((_, i) => i % Math.ceil(kinds.length / LABELS_MAX) === 0),
  };
}

// Makes an element stand for a trial: all that do are marked together.
function represent(trial, element) {
  trial.elements.push(element);
  element.classList.toggle("best", trial.best);
  element.onpointerenter = () => mark(trial, "pointed", true);
  element.onpointerleave = () => mark(trial, "pointed", false);
  return element;
}

function mark(trial, name, on) {
  for (const element of trial.elements) element.classList.toggle(name, on);
}

function drawLine(svg, trial, points) {
  if (points.length === 0) return;
  const group = represent(trial, add(svg, "g", { class: "trial", color: trial.color }));
  add(group, "title", {}, `${trial.name}: ${shown(trial.value)}\n${described(trial)}`);
  add(group, "path", { d: `M${points.map((point) => point.map((n) => n.toFixed(1))).join("L")}` });
  add(group, "circle", { cx: points.at(-1)[0], cy: points.at(-1)[1], r: 2.5 });
}

function emptied(id, width) {
  byId(id).replaceChildren();
  byId(id).setAttribute("viewBox", `0 0 ${width} ${HEIGHT}`);
  return byId(id);
}

function drawCurves(ranked, log) {
  const svg = emptied("curves", WIDTH);
  const points = ranked.flatMap((trial) => trial.points);
  const x = numberScale(
    points.map(([n]) => n),
    80,
    WIDTH - 20,
    false,
  );
  const y = numberScale(
    points.map(([, value]) => value),
    HEIGHT - 45,
    10,
    log,
  );
  for (const value of y.labels) {
    add(svg, "line", { class: "grid", x1: 70, x2: WIDTH - 10, y1: y.at(value), y2: y.at(value) });
    add(svg, "text", { x: 62, y: y.at(value) + 4, "text-anchor": "end" }, shown(value));
  }
  for (const n of x.labels) add(svg, "text", { x: x.at(n), y: HEIGHT - 24, "text-anchor": "middle" }, shown(n));
  add(svg, "text", { x: WIDTH / 2 + 30, y: HEIGHT - 4, "text-anchor": "middle" }, "iteration");
  for (const trial of ranked.toReversed())
    drawLine(
      svg,
      trial,
      trial.points.map(([n, value]) => [x.at(n), y.at(value)]),
    );
}

function drawParallel(ranked, metric, log) {
  const width = Math.max(WIDTH, AXIS_WIDTH_MIN * (searched.length + 1));
  const svg = emptied("parallel", width);
  svg.style.minWidth = width > WIDTH ? `${width}px` : "";
  const [bottom, top] = [HEIGHT - 35, 35];
  const axes = searched.map((name) => {
    const of = (trial) => trial.config[name];
    return { name, of, ...parameterScale(ranked.map(of), bottom, top) };
  });
  const values = ranked.map((trial) => trial.value).filter((value) => value !== undefined);
  const { at, labels } = numberScale(values, bottom, top, log);
  if (values.length < ranked.length) labels.push(undefined);
  axes.push({
    name: metric,
    of: (trial) => trial.value,
    labels,
    at: (value) => (value === undefined ? HEIGHT - 10 : at(value)),
  });
  for (const [i, axis] of axes.entries()) axis.x = 100 + ((width - 180) * i) / Math.max(1, axes.length - 1);
  for (const trial of ranked.toReversed())
    drawLine(
      svg,
      trial,
      axes.map((axis) => [axis.x, axis.at(axis.of(trial))]),
    );
  for (const axis of axes) {
    add(svg, "line", { class: "axis", x1: axis.x, x2: axis.x, y1: top - 5, y2: bottom + 5 });
    add(
      svg,
      "text",
      { class: "name", x: axis.x, y: 16, "text-anchor": "middle" },
      shown(axis.name.split("/").at(-1), 20),
    );
    const side = axis === axes.at(-1) ? { x: axis.x + 9 } : { x: axis.x - 9, "text-anchor": "end" };
    for (const value of axis.labels) add(svg, "text", { ...side, y: axis.at(value) + 4 }, shown(value, 13));
    makeSelectable(svg, axis, axes);
  }
}

function makeSelectable(svg, axis, axes) {
  const range = add(svg, "rect", { class: "range", x: axis.x - 7, width: 14 });
  const handle = add(svg, "rect", { class: "handle", x: axis.x - 12, width: 24, height: HEIGHT });
  add(handle, "title", {}, axis.name);
  const heightOf = (event) =>
    new DOMPoint(event.clientX, event.clientY).matrixTransform(svg.getScreenCTM().inverse()).y;
  const select = (from, to) => {
    const [low, high] = extent([from, to]);
    axis.excludes = (trial) => high - low > 2 && (axis.at(axis.of(trial)) < low || axis.at(axis.of(trial)) > high);
    range.setAttribute("y", low);
    range.setAttribute("height", high - low);
    for (const trial of trials)
      mark(
        trial,
        "out",
        axes.some((other) => other.excludes?.(trial)),
      );
  };
  handle.onpointerdown = (down) => {
    const from = heightOf(down);
    select(from, from);
    handle.onpointermove = (move) => move.buttons && select(from, heightOf(move));
    handle.setPointerCapture(down.pointerId);
  };
}

function drawTable(ranked, metric) {
  const table = byId("trials");
  table.replaceChildren();
  const head = add(table, "tr");
  for (const title of ["trial", "status", "iterations", metric, ...searched]) add(head, "th", {}, title);
  for (const trial of ranked) {
    const row = represent(trial, add(table, "tr"));
    const cells = [
      trial.name,
      trial.status.toLowerCase(),
      trial.results,
      trial.value,
      ...searched.map((name) => trial.config[name]),
    ];
    for (const cell of cells) add(row, "td", { title: cell ?? "" }, shown(cell));
  }
}

// Returns the trials from the best to the worst, each with its points, its last value and its colour.
function rank(metric, sign) {
  for (const trial of trials) {
    trial.points = trial.curves[metric]?.points ?? [];
    trial.value = trial.curves[metric]?.diverged ? undefined : trial.points.at(-1)?.[1];
  }
  const score = (trial) => (trial.value === undefined ? -Infinity : sign * trial.value);
  return trials
    .toSorted((a, b) => score(b) - score(a) || 0)
    .map((trial, place) => {
      const merit = (1 - place / trials.length) ** 2;
      const color = `hsl(215 ${10 + 80 * merit}% ${62 - 14 * merit}% / ${0.4 + 0.55 * merit})`;
      return Object.assign(trial, { best: place === 0 && trial.value !== undefined, color, elements: [] });
    });
}

function draw() {
  const metric = byId("metric").value;
  const ranked = rank(metric, byId("mode").value === "max" ? 1 : -1);
  byId("log").disabled = ranked.some((trial) => trial.points.some(([, value]) => value <= 0));
  const log = byId("log").checked && !byId("log").disabled;
  const failed = trials.filter((trial) => trial.status === "ERROR").length;
  const [first] = ranked;
  const outcome = first.best
    ? `Best ${metric}: ${shown(first.value)}, with ${described(first) || first.name}.`
    : "None has a finite result.";
  byId("summary").textContent =
    `${trials.length} ${trials.length === 1 ? "trial" : "trials"}${failed ? `, ${failed} failed` : ""}. ${outcome}`;
  drawCurves(ranked, log);
  drawParallel(ranked, metric, log);
  drawTable(ranked, metric);
}

function chooseMetric() {
  const metric = byId("metric").value;
  byId("mode").value =
    (metric === experiment.metric && experiment.mode) || (/loss|err|mse|mae/i.test(metric) ? "min" : "max");
  const [low, high] = extent(trials.flatMap((trial) => trial.curves[metric]?.points ?? []).map(([, value]) => value));
  byId("log").checked = byId("mode").value === "min" && low > 0 && high / low > 100;
  draw();
}

document.title = byId("name").textContent = experiment.name;
for (const name of experiment.metrics ?? []) add(byId("metric"), "option", { value: name }, name);
byId("metric").value = experiment.metric;
byId("metric").onchange = chooseMetric;
byId("mode").onchange = byId("log").onchange = draw;
chooseMetric();

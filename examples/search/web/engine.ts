// The index stays in this process as plain values. Refs would be lost with the connection, but the handle of a detached
// actor keeps working.
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import * as mobula from "mobula";
import { Embedder } from "./model.js";
import { type Match, type Passage, rerank, split } from "./search.js";

const BATCH = 16;
const CANDIDATES = 20;
const RESULTS = 5;

type Vector = readonly number[];

export type Search = (query: string, signal: AbortSignal) => Promise<Match[]>;

/** Indexes the Markdown files below a directory, and returns a function that searches them. */
export async function indexDirectory(directory: string): Promise<Search> {
  // A repeated call of the model does no harm, so calls are retried after a restart.
  const embedder = Embedder.options({
    name: "embedder",
    lifetime: "detached",
    getIfExists: true,
    maxRestarts: -1,
    maxTaskRetries: 3,
  }).remote();

  const files = readdirSync(directory, { recursive: true, encoding: "utf8" }).filter((file) => file.endsWith(".md"));
  if (files.length === 0) throw new Error(`${directory} has no Markdown files`);
  const passages = (
    await mobula.get(files.map((file) => split.remote(file, readFileSync(join(directory, file), "utf8"))))
  ).flat();

  const vectors: Vector[] = [];
  for (let start = 0; start < passages.length; start += BATCH) {
    const texts = passages.slice(start, start + BATCH).map(({ heading, text }) => `${heading}. ${text}`);
    vectors.push(...(await mobula.get(embedder.embed.remote(texts))));
  }

  return async (query, signal) => {
    const [vector = []] = await mobula.get(embedder.embed.options({ signal }).remote([query]), { signal });
    const ranked = await mobula.get(rerank.options({ signal }).remote(query, nearest(vector, passages, vectors)), {
      signal,
    });
    return ranked.slice(0, RESULTS);
  };
}

function nearest(query: Vector, passages: readonly Passage[], vectors: readonly Vector[]): Match[] {
  const similarity = (vector: Vector = []) => vector.reduce((sum, x, i) => sum + x * (query[i] ?? 0), 0);
  const matches = passages.map((passage, i) => ({ passage, score: similarity(vectors[i]) }));
  return matches.sort((a, b) => b.score - a.score).slice(0, CANDIDATES);
}

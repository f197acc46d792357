// A function has no types at run time, so its signature is the list of its parameters' names.
import type { AnyFunction } from "../calls.js";

const TOKENS = /\/\*[\s\S]*?\*\/|\/\/.*|(["'`])(?:\\.|(?!\1)[^\\])*\1|=>|(?:\.\.\.)?[\p{ID_Continue}$]+|\S/gu;
const PATTERN = "{}"; // stands for a parameter that is destructured

/** Returns a text such as "(a, {}, ...rest)". */
export function signatureOf(code: AnyFunction): string {
  const names: string[] = [];
  let [depth, previous] = [0, ""];
  for (const [token] of String(code).matchAll(TOKENS)) {
    if (/^\/[*/]/.test(token)) continue;
    if (depth === 0 && token === "=>") return `(${previous})`;
    const opens = ["(", "[", "{"].includes(token);
    if ([")", "]", "}"].includes(token) && --depth === 0 && token === ")") break;
    if (depth === 1 && [",", "("].includes(previous) && !")]}".includes(token)) names.push(opens ? PATTERN : token);
    if (opens) depth++;
    previous = token;
  }
  return `(${names.join(", ")})`;
}

/**
 * Reports whether two signatures have equally many parameters, none of which has moved. Names may differ, because
 * bundlers change them.
 */
export function isCompatible(saved: string, current: string): boolean {
  const [before = [], now = []] = [saved, current].map((signature): string[] => signature.match(/[^(), ]+/g) ?? []);
  const stays = (name: string, i: number) => name === PATTERN || [-1, i].includes(before.indexOf(name));
  return before.length === now.length && saved.includes("...") === current.includes("...") && now.every(stays);
}

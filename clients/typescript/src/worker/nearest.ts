/** Returns names in the order of how near they are to a word: by the fewest edits, whatever the case. */
export function nearestFirst(word: string, names: Iterable<string>): string[] {
  const scored = [...names].map((name) => ({ name, edits: distance(word.toLowerCase(), name.toLowerCase()) }));
  return scored.sort((a, b) => a.edits - b.edits).map(({ name }) => name);
}

function distance(a: string, b: string): number {
  let row = Array.from({ length: b.length + 1 }, (_, j) => j);
  for (let i = 0; i < a.length; i++) {
    const next = [i + 1];
    for (let j = 0; j < b.length; j++)
      next.push(Math.min((row[j] ?? 0) + (a[i] === b[j] ? 0 : 1), (row[j + 1] ?? 0) + 1, (next[j] ?? 0) + 1));
    row = next;
  }
  return row[b.length] ?? 0;
}

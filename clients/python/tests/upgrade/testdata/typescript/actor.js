import * as mobula from "mobula";

/** Its state has a class of JavaScript and bytes, which JSON could not keep. */
class Journal {
  #entries = new Map();

  add(entry) {
    this.#entries.set(this.#entries.size, new TextEncoder().encode(entry));
    return [...this.#entries.values()].map((bytes) => new TextDecoder().decode(bytes));
  }

  [mobula.checkpoint]() {
    return this.#entries;
  }

  [mobula.restore](entries) {
    this.#entries = entries;
  }
}

export const RemoteJournal = mobula.actor("Journal", Journal, {
  durable: true,
  maxRestarts: -1,
  maxTaskRetries: -1,
  lifetime: "detached",
  numCpus: 0,
  resources: { member: 0.01 },
});

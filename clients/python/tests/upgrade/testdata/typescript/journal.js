// Appends entries to durable actors. ../README.md describes it.
import { json } from "node:stream/consumers";

import * as mobula from "mobula";

import { RemoteJournal } from "./actor.js";

const entries = await json(process.stdin);
await mobula.init({ namespace: "kept" });
const all = {};
for (const [name, entry] of Object.entries(entries)) {
  const deploy = process.argv[2] === "deploy";
  const journal = deploy ? RemoteJournal.options({ name, replace: true }).remote() : await mobula.getActor(name);
  all[name] = await journal.add.call(entry);
}
console.log(JSON.stringify(all));

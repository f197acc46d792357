// Lets a driver's current session use the refs and actors of its earlier sessions. docs/internals/protocol/recovery.md
// describes the node's side.

import type { Entry } from "./entry.js";
import type { Session } from "./session.js";

/**
 * Returns the entry that stands for an earlier session's object in `session`. The earlier entry holds it. The entry can
 * be used at once, because the node queues its calls until it has found the object. If the node fails to find it, those
 * calls fail, and the next use asks again.
 */
export function adopt(session: Session, earlier: Entry, from: Session): Entry {
  if (earlier.successor?.session === session) return earlier.successor.entry;
  session.admit();
  const entry = session.expect(earlier.aliasOf ?? earlier.id);
  const forget = () => {
    earlier.successor?.session.release(earlier.successor.entry);
    earlier.successor = undefined;
  };
  forget();
  earlier.successor = { session, entry };
  earlier.holds++; // The earlier node must keep the object until it has lent it.
  void session
    .query({ case: "adopt", value: entry.id })
    .then(
      () => session.release(session.refer(entry.id, true)),
      () => {
        if (earlier.successor?.entry === entry) forget();
      },
    )
    .finally(() => from.release(earlier));
  return entry;
}

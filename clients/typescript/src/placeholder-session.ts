import { Entry, ID_BYTES } from "./entry.js";
import { MobulaError } from "./errors.js";
import type { Session } from "./session.js";
import { type Loading, running } from "./task.js";
import { UnreadErrors } from "./unread-errors.js";

const placeholders = new WeakMap<Loading, Session>();

/**
 * Returns the session for the code of a driver's module that runs in a worker after `init`. The driver makes these
 * calls itself, so this session submits nothing. Calls and puts return refs that never become ready, and every other
 * method blocks the module.
 */
export function placeholderSession(load: Loading, { directory, welcome }: Session): Session {
  const known = placeholders.get(load);
  if (known) return known;
  const nothing = () => {};
  const entry = () => new Entry(new Uint8Array(ID_BYTES), 0);
  const members: Partial<Session> = {
    directory,
    welcome,
    ended: false,
    driver: undefined,
    unread: new UnreadErrors(nothing), // No error ever arrives.
    admit: refuseTask,
    check: refuseTask,
    ask: refuseTask,
    cancel: refuseTask,
    kill: refuseTask,
    send: refuseTask,
    submit: (_template, _call, _uses, makeSink) => {
      const first = entry();
      makeSink?.(first);
      return first;
    },
    result: entry,
    putLarge: entry,
    put: async () => entry(),
    release: nothing,
    releaseWhenCollected: nothing,
  };
  const block = () => {
    refuseTask();
    return load.block();
  };
  const session = new Proxy(members, {
    get: (_, name) => (name in members ? members[name as keyof Session] : block),
  }) as Session;
  placeholders.set(load, session);
  return session;
}

function refuseTask(): void {
  if (!running()) return;
  const what =
    "a task uses a ref or an actor that the top level of its module has created, and which exists only in the driver";
  throw new MobulaError("INVALID_ARGUMENT", `${what}: pass it as an argument`, { execution: "not executed" });
}

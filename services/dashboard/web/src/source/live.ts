import { api, type Session } from "./session.svelte";
import type { Source } from "./source";

/** Returns the Source of the cluster whose node serves the page. */
export function liveSource(session: Session): Source {
  // The browser's clock may differ from the node's, which would make every age wrong.
  let clockAheadNs = 0;
  const source: Source = {
    live: true,
    writable: session.role === "write",
    now: () => Date.now() * 1e6 + clockAheadNs,
    call: (method, request, signal) => api(`rpc/${method}`, request, signal),
  };
  source.call("GetClock", {}).then(
    (clock) => {
      const ahead = Number(clock.unixNs) - Date.now() * 1e6;
      // The answer may be a second old, so a small difference says nothing.
      if (Math.abs(ahead) > 3e9) clockAheadNs = ahead;
    },
    () => {}, // The page's own calls report a node that does not answer.
  );
  return source;
}

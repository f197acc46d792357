import type { Session } from "../session.js";

/** The node's consent to start queued tasks that must not run twice. See docs/internals/protocol/workers.md. */
export class Permit {
  readonly #session: Session;
  #expiry = 0; // on the clock of performance.now

  constructor(session: Session) {
    this.#session = session;
  }

  /**
   * Writes the pending frames, and then renews the permit if it has expired. If the session has ended, it returns
   * false, and the task must not start.
   */
  async acquire(): Promise<boolean> {
    if (await new Promise((resolve) => this.#session.whenWritten(resolve))) return false;
    const now = performance.now();
    if (now < this.#expiry) return true;
    const reply = await this.#session.query({ case: "startPermit", value: {} }).catch(() => undefined);
    if (reply) this.#expiry = now + Number(reply.permitNs) / 1e6;
    return reply !== undefined;
  }
}

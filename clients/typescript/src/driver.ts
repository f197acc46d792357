import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

import { type ConnectionState, connectionState, setConnectionState } from "./connection-state.js";
import { Notice_Drain } from "./gen/mobula/v1/session_pb.js";
import { isRemote } from "./node.js";
import { invalid } from "./options.js";
import type { Session } from "./session.js";

// The pauses between two rounds of attempts. Each attempt of a remote driver starts a process.
const [LOCAL_PAUSE_MS, REMOTE_PAUSE_MS, MOVE_PAUSE_MS] = [250, 500, 1000];

/** How a driver opens its later sessions. */
export interface DriverPlan {
  /** It is empty if the driver never reconnects. */
  readonly addresses: readonly string[];
  /** `previous` is the field of Hello. */
  readonly open: (address: string, previous: Uint8Array) => Promise<Session>;
  /** Is called with each session when it becomes the current one. */
  readonly use: (session: Session) => void;
}

/** Returns the addresses in a comma-separated list. The result is [""] for a program that starts its own node. */
export function splitAddresses(text: string): string[] {
  if (!text.includes(",") || existsSync(text.replace(/^unix:/, ""))) return [text];
  const addresses = text.split(",").map((address) => address.trim());
  if (
    addresses.some((address) => ["", "local", "auto"].includes(address) || isRemote(address) !== isRemote(text.trim()))
  ) {
    throw invalid(
      "in a list of addresses, either each names a node on this machine, or each begins with mobula://, mobulas:// or ray://",
    );
  }
  return addresses;
}

/** Reports whether a driver that has joined a running node reconnects, given the option of `init`. */
export function wantsReconnection(option: boolean | undefined): boolean {
  if (option !== undefined && typeof option !== "boolean") throw invalid("the option reconnect must be true or false");
  return !process.env.MOBULA_SUBMISSION_DIR && (option ?? process.env.MOBULA_RECONNECT !== "0");
}

/**
 * Owns the sessions of a program from `init` to `shutdown`. It replaces a session that is lost or whose node is
 * draining.
 */
export class Driver {
  readonly #plan: DriverPlan;
  readonly #sessions = new Set<Session>(); // the current one, and those that finish their work
  #current: Session;
  #at: number; // the index of the current session's address
  #isReplacing = false;
  #isClosed = false;

  constructor(first: Session, at: number, plan: DriverPlan) {
    this.#plan = plan;
    this.#current = first;
    this.#at = at;
    setConnectionState("connected");
    this.#enter(first);
  }

  /** The session for new calls. While the driver reconnects, it is the lost one. */
  get current(): Session {
    return this.#current;
  }

  /** Closes all sessions. An attempt that is under way closes its session when it has opened it. */
  async close(): Promise<void> {
    this.#isClosed = true;
    setConnectionState("closed");
    await Promise.all([...this.#sessions].map((session) => session.close()));
  }

  /** Is called when a session has closed, and with each step of its node's drain. */
  changed(session: Session): void {
    if (this.#isClosed) return;
    const { failure, drainStep } = session;
    const reconnects = this.#plan.addresses.length > 0;
    if (reconnects && (failure || drainStep === Notice_Drain.DONE))
      void session.close().then(() => this.#sessions.delete(session));
    if (session !== this.#current) return;
    if (failure && !(reconnects && failure.code === "NODE_LOST")) {
      this.#isClosed = true;
      announce("closed", failure.message);
    } else if (failure) announce("reconnecting", failure.message);
    else if (drainStep !== Notice_Drain.UNSPECIFIED)
      announce("draining", `the node at ${this.#plan.addresses[this.#at]} is being drained`);
    if (!this.#isReplacing) void this.#replace();
  }

  #enter(session: Session): void {
    this.#current = session;
    this.#sessions.add(session);
    session.driver = this;
    this.#plan.use(session);
    this.changed(session); // Frames may have arrived together with Welcome.
  }

  #needsSession(): boolean {
    return !this.#isClosed && (this.#current.ended || this.#current.drainStep === Notice_Drain.MOVE);
  }

  /**
   * Tries the addresses in turn, until the current session needs no replacement. The pauses do not keep the program
   * alive.
   */
  async #replace(): Promise<void> {
    const { addresses } = this.#plan;
    const reported = new Set<string>();
    this.#isReplacing = true;
    while (this.#needsSession()) {
      const first = this.#at + 1;
      for (let i = 0; i < addresses.length && this.#needsSession(); i++) {
        const at = (first + i) % addresses.length;
        if (at === this.#at && !this.#current.ended) continue;
        await this.#attempt(at).catch((error: Error & { code?: string }) => {
          const key = `${at} ${error.code}`;
          if (!reported.has(key) && !this.#isClosed) log(`no new session yet: ${error.message}`);
          reported.add(key);
        });
      }
      const { ended, relay } = this.#current;
      if (this.#needsSession())
        await sleep(ended ? (relay ? REMOTE_PAUSE_MS : LOCAL_PAUSE_MS) : MOVE_PAUSE_MS, undefined, { ref: false });
    }
    this.#isReplacing = false;
  }

  async #attempt(at: number): Promise<void> {
    const [old, address] = [this.#current, this.#plan.addresses[at] ?? ""];
    const next = await this.#plan.open(
      address,
      Buffer.concat(old.ended ? [] : [old.welcome.nodeId, old.welcome.jobId]),
    );
    const canContinue = next.welcome.adopts && Buffer.compare(next.welcome.clusterId, old.welcome.clusterId) === 0;
    if (this.#isClosed || !(old.ended || canContinue)) {
      await next.close();
      throw invalid(`the node at ${address} belongs to another cluster, or has an earlier version`);
    }
    old.leave();
    this.#at = at;
    announce("connected", `job ${Buffer.from(next.welcome.jobId).toString("hex")} has started at ${address}`);
    this.#enter(next);
  }
}

function announce(state: ConnectionState, why: string): void {
  if (connectionState() !== state) log(`${state}: ${why}`);
  setConnectionState(state);
}

function log(line: string): void {
  process.stderr.write(`mobula: ${line}\n`);
}

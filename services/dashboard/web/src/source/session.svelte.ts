import { http } from "./http";
import { asSourceError } from "./source";

/** Session is what the server knows of the user. */
export interface Session {
  /** "records" is `mobula dashboard DIR`, which has no cluster. */
  mode: "live" | "records";
  role: "read" | "write";
  version: string;
  /** Whether the server has records of jobs. */
  history: boolean;
  /** Whether the server has the Jobs API. */
  submissions?: boolean;
}

export type Login =
  | { state: "unknown" }
  | { state: "unreachable"; message: string }
  | { state: "out"; message: string }
  | { state: "in"; session: Session };

let current = $state.raw<Login>({ state: "unknown" });

export const login = {
  get current(): Login {
    return current;
  },

  /** Finds out whether the browser is logged in. If it is not, the login page shows `refusal`. */
  async check(refusal = ""): Promise<void> {
    try {
      current = { state: "in", session: await http<Session>("session") };
    } catch (caught) {
      const error = asSourceError(caught);
      current =
        error.code === "unauthenticated"
          ? { state: "out", message: refusal }
          : { state: "unreachable", message: error.message };
    }
  },

  /** Exchanges a one-time code or a token for a cookie. A refused code does not end an existing login. */
  async enter(code: string): Promise<void> {
    try {
      current = { state: "in", session: await http<Session>("login", { code }) };
    } catch (error) {
      await this.check(asSourceError(error).message);
    }
  },

  async leave(): Promise<void> {
    // If this fails, the check shows whether the login still holds.
    await http("logout", {}).catch(() => {});
    await this.check("You are logged out.");
  },
};

/** Sends a request that needs a login. If the server refuses the cookie, the login page appears. */
export async function api<T>(path: string, body?: object, signal?: AbortSignal): Promise<T> {
  try {
    return await http<T>(path, body, signal);
  } catch (error) {
    if (asSourceError(error).code === "unauthenticated" && current.state === "in") {
      current = { state: "out", message: "Your login has expired, or the node has restarted." };
    }
    throw error;
  }
}

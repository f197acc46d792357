import { SourceError } from "./source";

/** The server gives up on a call sooner, so this only ends calls to a node that is paused or cut off. */
const TIMEOUT_MS = 75_000;

/**
 * Sends a request to the dashboard's server: a POST if there is a body, and otherwise a GET. It rejects with a
 * SourceError.
 */
export async function http<T>(path: string, body?: object, signal?: AbortSignal): Promise<T> {
  let response: Response;
  let text: string;
  try {
    response = await fetch(`api/${path}`, {
      method: body ? "POST" : "GET",
      // With Mobula-Errors, an error has the status 200 too. Browsers log every other status to the console, once for
      // each poll.
      headers: { "Content-Type": "application/json", "Mobula-Errors": "200" },
      body: body ? JSON.stringify(body) : null,
      signal: AbortSignal.any([AbortSignal.timeout(TIMEOUT_MS), ...(signal ? [signal] : [])]),
    });
    text = await response.text();
  } catch {
    throw new SourceError("unreachable", "The node that serves this dashboard does not answer.");
  }
  let answer: { code?: string; message?: string };
  try {
    answer = JSON.parse(text || "{}");
  } catch {
    throw new SourceError(
      "unreachable",
      `Something other than the dashboard answered, with the status ${response.status}.`,
    );
  }
  if (response.ok && !response.headers.has("Mobula-Error")) return answer as T;
  throw new SourceError(
    answer.code ?? "unreachable",
    answer.message ?? `The dashboard answered with the status ${response.status}.`,
  );
}

import { createContext, untrack } from "svelte";
import { SvelteMap } from "svelte/reactivity";

import type { Method, Request, Response } from "../source/methods";
import { asSourceError, type Source, type SourceError } from "../source/source";

export const [useSource, provideSource] = createContext<Source>();

/** Query is an answer that keeps itself up to date while its component exists. */
export interface Query<T> {
  /** The latest answer. It stays when a later call fails. */
  readonly data: T | undefined;
  /** Why the latest call failed. */
  readonly error: SourceError | undefined;
  /** Whether the present request has no answer yet. */
  readonly loading: boolean;
}

export interface PollOptions {
  /** The pause between an answer and the next call, in seconds. It is at least 1, and Infinity asks once. */
  every?: number;
}

/** Codes of errors that concern the whole cluster. One banner reports them, instead of every card. */
const OUTAGES = ["unreachable", "unavailable", "deadline_exceeded"];

/**
 * After this time without an answer, a poll counts as an outage. A paused node accepts connections but never answers.
 */
const PATIENCE_MS = 12_000;

/** The outages that the visible queries have at present. */
export const outages = new SvelteMap<symbol, Pick<SourceError, "code" | "message">>();

export function isOutage(error: SourceError): boolean {
  return OUTAGES.includes(error.code);
}

/** Resolves after a pause, but not while the tab is hidden. It resolves at once when the signal aborts. */
export function pause(seconds: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const done = () => {
      clearTimeout(timer);
      document.removeEventListener("visibilitychange", wake);
      signal.removeEventListener("abort", done);
      resolve();
    };
    const wake = () => (document.hidden ? document.addEventListener("visibilitychange", wake) : done());
    const timer = setTimeout(wake, seconds * 1000);
    signal.addEventListener("abort", done);
  });
}

/**
 * Calls `load` now, again after each pause, and whenever the JSON of `input` changes.
 * If `input` returns undefined, nothing is loaded. `load` gets its previous result for the same input.
 */
export function poll<I, T>(
  input: () => I | undefined,
  load: (input: I, signal: AbortSignal, previous: T | undefined) => Promise<T>,
  { every = 1 }: PollOptions = {},
): Query<T> {
  const key = $derived(JSON.stringify(input()));
  const self = Symbol();
  let data = $state.raw<T>();
  let error = $state.raw<SourceError>();
  let loading = $state(true);

  async function run(value: I, signal: AbortSignal): Promise<void> {
    const repeats = Number.isFinite(every);
    let previous: T | undefined;
    while (!signal.aborted) {
      const late = { code: "unreachable", message: "The node that serves this dashboard does not answer." };
      const timer = setTimeout(() => repeats && !signal.aborted && outages.set(self, late), PATIENCE_MS);
      const result = await load(value, signal, previous).then(
        (answer) => ({ answer }),
        (caught) => asSourceError(caught),
      );
      clearTimeout(timer);
      if (signal.aborted) return;
      loading = false;
      error = "answer" in result ? undefined : result;
      if ("answer" in result) data = previous = result.answer;
      else if (previous === undefined) data = undefined;
      if (!repeats) return;
      if (error && isOutage(error)) outages.set(self, error);
      else outages.delete(self);
      await pause(Math.max(every, error ? 2 : 1), signal);
    }
  }

  $effect(() => {
    loading = key !== undefined;
    if (key === undefined) {
      data = error = undefined;
      return;
    }
    const controller = new AbortController();
    untrack(() => run(JSON.parse(key), controller.signal));
    return () => {
      controller.abort();
      outages.delete(self);
    };
  });

  return {
    get data() {
      return data;
    },
    get error() {
      return error;
    },
    get loading() {
      return loading;
    },
  };
}

/** Polls one RPC of the page's Source. A record is asked only once. */
export function query<M extends Method>(
  method: M,
  request: () => Request<M> | undefined,
  options: PollOptions = {},
): Query<Response<M>> {
  const source = useSource();
  return poll(
    request,
    (value, signal) => source.call(method, value, signal),
    source.live ? options : { every: Number.POSITIVE_INFINITY },
  );
}

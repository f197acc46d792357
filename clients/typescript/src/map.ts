import { setMaxListeners } from "node:events";

import { type Chain, Chains } from "./chains.js";
import { invalid, refuseUnknown } from "./options.js";
import { cancel, get } from "./program.js";
import { heldBy, Ref } from "./refs.js";
import { Results } from "./results.js";
import { running, watchLoss } from "./task.js";

const CONCURRENCY = 64;

/** Options of `map`. */
export interface MapOptions {
  /** The limit on calls that are submitted and not yet handled by the loop. The default is 64. */
  readonly concurrency?: number;
  /**
   * Whether the outcomes come in the order of the inputs, which is the default. Otherwise they come as the calls
   * finish.
   */
  readonly ordered?: boolean;
  /**
   * Whether leaving the loop also cancels the other calls that the function has made for an input, and not only the
   * call whose ref it has returned. That applies to the inputs that have not been yielded, and to a failed input at
   * which the loop is left. A call keeps running if a call for another input takes its ref. The default is false.
   */
  readonly cancelChains?: boolean;
  /** Cancels the calls when it aborts. The loop then throws the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

/** An input of `map`, with the value or the error of its call. */
export type Outcome<I, T> =
  | { readonly input: I; readonly ok: true; readonly value: T }
  | { readonly input: I; readonly ok: false; readonly error: unknown };

type Submit<I, T> = (input: I) => Ref<T> | Promise<Ref<T>>;

/**
 * Submits a call for each input, and yields each input with its value or error: `for await (const outcome of map(files,
 * (file) => count.remote(file)))`.
 *
 * It reads an input only when fewer than `concurrency` calls are outstanding, so the inputs may be endless. A failed
 * call does not stop the others. Leaving the loop cancels the unfinished calls with the tasks that they have submitted,
 * and closes the iterator. If the iterator throws, the loop throws that error after the outcomes of the earlier inputs.
 */
export function map<I, T>(
  inputs: Iterable<I> | AsyncIterable<I>,
  submit: (input: I) => Ref<T> | Promise<Ref<T>>,
  options: MapOptions = {},
): AsyncGenerator<Outcome<I, T>, void, void> {
  refuseUnknown(options, ["cancelChains", "concurrency", "ordered", "signal"]);
  const { cancelChains = false, concurrency = CONCURRENCY, ordered = true, signal } = options;
  if (!(Number.isInteger(concurrency) && concurrency >= 1))
    throw invalid("the option concurrency must be a positive integer");
  if (typeof cancelChains !== "boolean") throw invalid("the option cancelChains must be true or false");
  const mapping = new Mapping(submit, concurrency, ordered, cancelChains ? new Chains() : undefined);
  const outcomes = mapping.run(inputs, [signal, running()?.context.signal]);
  // A generator runs no `finally` block while it waits for an outcome.
  const finish = outcomes.return.bind(outcomes);
  outcomes.return = (value) => {
    mapping.stop();
    return finish(value);
  };
  return outcomes;
}

/** The calls of one `map`. */
class Mapping<I, T> {
  readonly #submit: Submit<I, T>;
  readonly #concurrency: number;
  readonly #results: Results<{ readonly outcome: Outcome<I, T>; readonly chain: Chain | undefined }>;
  readonly #chains: Chains | undefined;
  readonly #unfinished = new Set<Ref<T>>();
  readonly #hasLost = watchLoss();
  readonly #stop = new AbortController();
  #source: Iterator<I> | AsyncIterator<I> | undefined; // until it has finished

  constructor(submit: Submit<I, T>, concurrency: number, isOrdered: boolean, chains: Chains | undefined) {
    this.#chains = chains;
    this.#submit = submit;
    this.#concurrency = concurrency;
    this.#results = new Results(isOrdered);
    setMaxListeners(0, this.#stop.signal); // Each call waits with this signal.
  }

  async *run(
    inputs: Iterable<I> | AsyncIterable<I>,
    signals: readonly (AbortSignal | undefined)[],
  ): AsyncGenerator<Outcome<I, T>, void, void> {
    const check = () => {
      for (const signal of signals) signal?.throwIfAborted();
    };
    check();
    const source =
      Symbol.asyncIterator in Object(inputs)
        ? (inputs as AsyncIterable<I>)[Symbol.asyncIterator]()
        : (inputs as Iterable<I>)[Symbol.iterator]();
    this.#source = source;
    const stop = () => this.stop();
    for (const signal of signals) signal?.addEventListener("abort", stop);
    let failure: { readonly error: unknown } | undefined;
    // The inputs are read beside the loop, so that a slow source does not delay outcomes that are ready.
    this.#feed(source)
      .catch((error: unknown) => {
        failure = { error };
      })
      .then(() => {
        this.#source = undefined;
        this.#results.close();
      });
    try {
      for await (const { outcome, chain } of this.#results.read()) {
        if (this.#isStopped) break;
        if (outcome.ok) chain?.finish();
        yield outcome;
        chain?.finish(); // If the loop is left at a failed input, its remaining calls are cancelled.
      }
      check();
      if (failure) throw failure.error;
    } finally {
      for (const signal of signals) signal?.removeEventListener("abort", stop);
      this.stop();
    }
  }

  /**
   * Cancels the unfinished calls, and closes the source. It does not wait for the source, which may be waiting for its
   * next input.
   */
  stop(): void {
    if (this.#isStopped) return;
    for (const ref of this.#unfinished) this.#giveUp(ref);
    this.#chains?.cancel();
    this.#stop.abort();
    this.#results.close();
    const close = async () => this.#source?.return?.();
    close().catch((error: unknown) => process.emitWarning(`the inputs of map could not be closed: ${String(error)}`));
  }

  get #isStopped(): boolean {
    return this.#stop.signal.aborted;
  }

  async #feed(source: Iterator<I> | AsyncIterator<I>): Promise<void> {
    while (!this.#isStopped) {
      const next = await source.next();
      if (next.done || this.#isStopped) return;
      const chain = this.#chains?.begin();
      this.#results.add(this.#outcomeOf(next.value, chain).then((outcome) => ({ outcome, chain })));
      await this.#results.until(() => this.#results.unread < this.#concurrency || this.#isStopped);
    }
  }

  /** It rejects only if the program's function returns no ref. */
  async #outcomeOf(input: I, chain: Chain | undefined): Promise<Outcome<I, T>> {
    let ref: Ref<T>;
    try {
      const submitted = chain ? chain.run(() => this.#submit(input)) : this.#submit(input);
      ref = submitted instanceof Ref ? submitted : await submitted;
    } catch (error) {
      return { input, ok: false, error };
    }
    if (!(ref instanceof Ref))
      throw new TypeError(
        "the function of map must return a ref, by which the call can be cancelled: use .remote(), not .call()",
      );
    if (this.#isStopped) this.#giveUp(ref);
    this.#unfinished.add(ref);
    try {
      return { input, ok: true, value: await get(ref, { signal: this.#stop.signal }) };
    } catch (error) {
      return { input, ok: false, error };
    } finally {
      this.#unfinished.delete(ref);
    }
  }

  /** Cancels an unfinished call, unless the attempt that runs the loop has lost. */
  #giveUp(ref: Ref<T>): void {
    const { session, entry } = heldBy(ref);
    if (entry.ready || session.ended) return;
    if (this.#hasLost()) session.unread.ignore(entry);
    else cancel(ref, { recursive: true });
  }
}

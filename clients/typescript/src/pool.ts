import { MobulaError } from "./errors.js";
import { invalid, refuseUnknown } from "./options.js";
import { get } from "./program.js";
import { heldBy, type Ref } from "./refs.js";
import { Results } from "./results.js";

const ITEMS_PER_ACTOR = 4; // how far `map` reads ahead, so that one slow call does not leave the other actors idle

/**
 * Gives each call to an idle actor. An actor that has died leaves the pool. When none is left, calls reject with the
 * error of the last one.
 */
export interface ActorPool<A> {
  /**
   * Waits for an idle actor, calls `submit` with it, and returns the value of the ref. The actor is busy until that ref
   * is ready.
   */
  run<T>(submit: (actor: A) => Ref<T>): Promise<T>;
  /**
   * Runs a call for each item, and yields the results in the order of the items, or with `ordered: false` as they
   * finish. It reads at most four items per actor ahead of the loop. When a call fails or the loop is left, the items
   * that wait for an actor are dropped.
   */
  map<I, T>(
    items: Iterable<I> | AsyncIterable<I>,
    submit: (actor: A, item: I) => Ref<T>,
    options?: { readonly ordered?: boolean },
  ): AsyncGenerator<T>;
}

/**
 * Returns a pool of actors of any language, typed stubs included. To give an actor several calls at a time, list it
 * several times.
 */
export function actorPool<A extends object>(actors: readonly A[]): ActorPool<A> {
  if (actors.length === 0) throw invalid("a pool needs at least one actor");
  for (const actor of actors) heldBy(actor); // throws for anything but an actor
  return new Pool(actors);
}

class Pool<A extends object> implements ActorPool<A> {
  readonly #idle: A[];
  readonly #waiting = new Set<{ resolve: (actor: A) => void; reject: (error: unknown) => void }>(); // oldest first
  readonly #window: number;
  #alive: number;
  #lastDeath: unknown;

  constructor(actors: readonly A[]) {
    this.#idle = [...actors];
    this.#alive = actors.length;
    this.#window = ITEMS_PER_ACTOR * actors.length;
  }

  async run<T>(submit: (actor: A) => Ref<T>): Promise<T> {
    if (this.#alive === 0) throw this.#lastDeath;
    const actor =
      this.#idle.shift() ?? (await new Promise<A>((resolve, reject) => this.#waiting.add({ resolve, reject })));
    try {
      const value = await get(submit(actor));
      this.#release(actor);
      return value;
    } catch (error) {
      if (isDeathOf(actor, error)) this.#remove(error);
      else this.#release(actor);
      throw error;
    }
  }

  async *map<I, T>(
    items: Iterable<I> | AsyncIterable<I>,
    submit: (actor: A, item: I) => Ref<T>,
    options: { readonly ordered?: boolean } = {},
  ) {
    refuseUnknown(options, ["ordered"]);
    const results = new Results<T>(options.ordered ?? true);
    const stop = new AbortController();
    const call = (item: I) =>
      this.run((actor) => {
        stop.signal.throwIfAborted();
        return submit(actor, item);
      });
    // The items are read beside the loop, so that a slow source does not delay results that are ready.
    const feed = async () => {
      for await (const item of items) {
        const result = call(item);
        result.catch((error: unknown) => stop.abort(error));
        results.add(result);
        await results.until(() => results.unread < this.#window || stop.signal.aborted);
        if (stop.signal.aborted) return;
      }
    };
    feed()
      .catch((error: unknown) => results.add(Promise.reject(error)))
      .then(() => results.close());
    try {
      yield* results.read();
    } finally {
      stop.abort();
      results.close();
    }
  }

  #release(actor: A): void {
    const [next] = this.#waiting;
    if (next) {
      this.#waiting.delete(next);
      next.resolve(actor);
    } else this.#idle.push(actor);
  }

  #remove(death: unknown): void {
    this.#lastDeath = death;
    if (--this.#alive > 0) return;
    for (const { reject } of this.#waiting) reject(death);
    this.#waiting.clear();
  }
}

/**
 * Reports whether an error says that this actor is dead. A call also fails with ACTOR_DIED if another actor that
 * produces its argument dies.
 */
function isDeathOf(actor: object, error: unknown): boolean {
  const id = Buffer.from(heldBy(actor).entry.id.subarray(0, 16)).toString("hex");
  return error instanceof MobulaError && error.code === "ACTOR_DIED" && error.actorId === id;
}

/** The results of one `map` that have not been read. */
export class Results<T> {
  unread = 0;
  readonly #isOrdered: boolean;
  readonly #queue: Promise<T>[] = []; // in the order in which they are read
  readonly #watchers: (() => void)[] = [];
  #isClosed = false;

  constructor(isOrdered: boolean) {
    this.#isOrdered = isOrdered;
  }

  add(result: Promise<T>): void {
    this.unread++;
    const enqueue = () => {
      this.#queue.push(result);
      this.#notify();
    };
    const settled = this.#isOrdered ? () => {} : enqueue;
    result.then(settled, settled); // A rejection is reported when it is read.
    if (this.#isOrdered) enqueue();
  }

  /** Records that no more results are added. */
  close(): void {
    this.#isClosed = true;
    this.#notify();
  }

  async *read(): AsyncGenerator<T> {
    for (;;) {
      await this.until(() => this.#queue.length > 0 || (this.#isClosed && this.unread === 0));
      const result = this.#queue.shift();
      if (!result) return;
      yield await result;
      this.unread--;
      this.#notify();
    }
  }

  /** Waits until a condition holds. It is checked after each change of the results. */
  async until(isSo: () => boolean): Promise<void> {
    while (!isSo()) await new Promise<void>((resolve) => this.#watchers.push(resolve));
  }

  #notify(): void {
    for (const wake of this.#watchers.splice(0)) wake();
  }
}

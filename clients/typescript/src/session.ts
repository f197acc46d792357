import { Session as Inspector } from "node:inspector";

import { create, fromBinary, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { CreditQueue, type QueuedFrame } from "./credit-queue.js";
import { Entry, ID_BYTES, type Key, keyOf, type ResultSink } from "./entry.js";
import { type ErrorCode, MobulaError } from "./errors.js";
import { Frames, PAYLOAD_BYTES } from "./frames.js";
import {
  CancelSchema,
  CreditSchema,
  FrameKind,
  GetSchema,
  GoodbyeSchema,
  type Grant,
  GrantRequestSchema,
  GrantSchema,
  HelloSchema,
  HoldSchema,
  KillActorSchema,
  type Notice,
  Notice_Drain,
  Notice_Kind,
  NoticeSchema,
  PutSchema,
  QuerySchema,
  RefusedSchema,
  type Reply,
  ReplySchema,
  SegmentGoneSchema,
  SegmentSchema,
  type Welcome,
  WelcomeSchema,
} from "./gen/mobula/v1/session_pb.js";
import { TemplateSchema } from "./gen/mobula/v1/task_pb.js";
import { ErrorValueSchema, ValueFormat } from "./gen/mobula/v1/value_pb.js";
import type { Connection } from "./node.js";
import { checkCounts, unappliedOption } from "./numbers.js";
import { Overflow } from "./overflow.js";
import { type CopyBlock, type Segments, segmentsOf } from "./platform.js";
import type { Relay } from "./relay.js";
import { encodeError, fromErrorValue } from "./remote-error.js";
import { StoredArguments } from "./stored-arguments.js";
import { releaseCpus, running } from "./task.js";
import { Transfers } from "./transfers.js";
import { UnreadErrors } from "./unread-errors.js";
import { ids, lay, open } from "./values/stored.js";
import type { Packed } from "./values/write.js";
import {
  type Call,
  decodeResult,
  decodeValue,
  encodePlaced,
  encodeRelease,
  encodeSubmit,
  encodeValue,
  sizeOf,
} from "./wire.js";

export const RESULT_WINDOW = 64 << 20; // bytes of results that the node may push before this process has read them
/** Arguments whose total size exceeds this limit go through shared memory. The rest of the call needs room too. */
export const ARGS_BYTES = PAYLOAD_BYTES - (64 << 10); // limits.md: typescriptArguments
const HANDSHAKE_MS = 60_000; // it allows for an overloaded machine
const END_MS = 15_000; // it allows for an overloaded machine
const TEMPLATES = 10_000; // the most that the node knows at a time; the least recently used are unregistered

/** Options that limit a wait. */
export interface WaitOptions {
  /** Aborts the wait; the promise rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
  /** Aborts the wait after this many milliseconds; the promise rejects with a MobulaError of code GET_TIMEOUT. */
  readonly timeoutMs?: number | undefined;
}

/** Returns a function that gives the options with the remaining time. */
export function countdown({ signal, timeoutMs }: WaitOptions): () => WaitOptions {
  const end = timeoutMs === undefined ? undefined : performance.now() + timeoutMs;
  return () => ({ signal, timeoutMs: end === undefined ? undefined : Math.max(0, end - performance.now()) });
}

/** Another name for {@link WaitOptions}. */
export type Patience = WaitOptions;

/** The function and options that many calls share. A session identifies a template by object identity. */
export type TemplateInit = Readonly<MessageInitShape<typeof TemplateSchema>>;

/** Receives the frames that the node sends unasked. */
export interface SessionListener {
  /** Receives worker output and warnings for the driver to print. */
  readonly notice?: (notice: Notice) => void;
  /** Receives the frames that only workers get. */
  readonly work?: (kind: FrameKind, payload: Uint8Array) => void;
  /** Receives the total number of bytes that tasks may yield. */
  readonly itemCredit?: (bytes: number) => void;
  /** Is called when the session has closed. */
  readonly ended?: () => void;
}

/** An open session. It implements the client's side of docs/internals/protocol. */
export class Session {
  readonly welcome: Welcome;
  /** The directory in which the job's workers start. */
  readonly directory: string;
  readonly shared: Segments;
  /** The relay of a remote driver. */
  readonly relay: Relay | undefined;
  /** The owner of a driver's sessions. */
  driver: { readonly current: Session; changed(session: Session): void } | undefined;
  /** The latest step of the node's drain. */
  drainStep = Notice_Drain.UNSPECIFIED;
  readonly storedArguments = new StoredArguments({
    put: (copy, uses, done) => this.#putLarge(copy, uses, this.#store(copy, {}), done),
    release: (entry) => this.release(entry),
  });
  readonly unread = new UnreadErrors(collectGarbage);
  readonly #transfers: Transfers | undefined; // a remote driver uses it in place of shared memory
  readonly #connection: Connection;
  readonly #frames: Frames;
  readonly #listener: SessionListener;
  readonly #objects = new Map<Key, Entry>();
  readonly #pending = new Map<number, Entry>(); // by the sequence of their calls
  readonly #templates = new Map<TemplateInit, number>(); // ordered from least to most recently used
  readonly #free: number[] = []; // numbers of unregistered templates
  readonly #queries = new Map<bigint, (reply: Reply | MobulaError) => void>();
  readonly #grants = new Map<bigint, (grant: Grant | MobulaError) => void>(); // requests for room
  readonly #registry = new FinalizationRegistry<Entry>((entry) => this.release(entry));
  readonly #queue: CreditQueue;
  readonly #overflow = new Overflow();
  readonly #closed: Promise<void>;
  #releases = Buffer.allocUnsafe(64 * ID_BYTES);
  #released = 0; // bytes used in #releases
  readonly #id = Buffer.alloc(ID_BYTES); // the id of the call that is being submitted
  #ended: MobulaError | undefined;
  #stopped: MobulaError | undefined; // says who has stopped the job
  #closing: Promise<void> | undefined;
  #resolveClosed = () => {};
  #latest = 0; // number of the template that was used last
  #waiting = 0;
  #puts = 0; // that are under way
  #leaves = false; // whether `leave` waits for them
  #ids = 0;
  #sequence = 0;
  #query = 0n;
  #printed = 0n; // notices of output
  #results = { taken: 0, granted: RESULT_WINDOW };

  /** Opens a session on a connection, which it takes over. */
  static async open(
    connection: Connection,
    hello: MessageInitShape<typeof HelloSchema> & { readonly workingDir: string },
    listener: SessionListener,
  ): Promise<Session> {
    let handle: (kind: FrameKind, payload: Uint8Array) => void = () => {};
    let end: (reason: string) => void = () => {};
    const frames = new Frames(
      connection.socket,
      (kind, payload) => handle(kind, payload),
      (reason) => end(reason),
    );
    const opened = new Promise<Session>((resolve, reject) => {
      end = (reason) => reject(new MobulaError("UNAVAILABLE", `the node opened no session: ${reason}`));
      handle = (kind, payload) => {
        try {
          const session = new Session(connection, frames, welcomed(kind, payload), hello.workingDir, listener);
          // may be called immediately, because frames may arrive together with Welcome
          handle = (kind, payload) => session.#handle(kind, payload);
          end = (reason) => session.#end(reason);
          resolve(session);
        } catch (error) {
          reject(error);
        }
      };
    });
    // A relay first uploads the job's files, and has time limits of its own.
    const timer = connection.relay
      ? undefined
      : setTimeout(() => end(`it did not answer within ${HANDSHAKE_MS / 1000} s`), HANDSHAKE_MS);
    frames.send(FrameKind.HELLO, toBinary(HelloSchema, { ...create(HelloSchema, hello), noDescriptors: true }));
    try {
      return await opened;
    } catch (error) {
      connection.socket.destroy();
      await connection.ended();
      throw error;
    } finally {
      clearTimeout(timer);
    }
  }

  private constructor(
    connection: Connection,
    frames: Frames,
    welcome: Welcome,
    directory: string,
    listener: SessionListener,
  ) {
    this.#connection = connection;
    this.#frames = frames;
    this.#listener = listener;
    this.welcome = welcome;
    this.directory = directory;
    this.shared = segmentsOf(welcome, (block, data) => this.#copyBlock(block, data));
    this.#queue = new CreditQueue(frames, Number(welcome.creditBytes), Number(welcome.creditCount));
    this.#closed = new Promise((resolve) => {
      this.#resolveClosed = resolve;
    });
    this.relay = connection.relay;
    this.#transfers =
      connection.relay &&
      new Transfers(connection.relay, {
        wait: (options, begin) => this.wait(options, begin),
        closed: this.#closed,
        check: () => this.check(),
        giveBack: (segment) => this.#giveBack(segment),
      });
    if (!listener.work) connection.socket.unref(); // only a pending wait keeps the program alive
  }

  // Calls and puts

  /** Throws if no call can be submitted, because the session has closed or too many calls are queued. */
  admit(): void {
    if (this.#ended?.code === "NODE_LOST")
      throw new MobulaError("NODE_LOST", this.#ended.message, { execution: "not executed", hint: this.#ended.hint });
    this.check();
    this.#queue.check();
  }

  /**
   * Submits a call without waiting, and returns its first result, which the caller holds. Call `admit` first.
   * `makeSink` creates the receiver of any further results.
   */
  submit(
    templateInit: TemplateInit,
    call: Call,
    uses: readonly Entry[],
    makeSink?: (first: Entry) => ResultSink,
  ): Entry {
    if (call.args.length > ARGS_BYTES) {
      const what = `the arguments have ${call.args.length} bytes, not counting large ones, and a call can carry ${ARGS_BYTES}`;
      throw new MobulaError("BAD_VALUE", what, {
        execution: "not executed",
        hint: "store them with put(), and pass their refs",
      });
    }
    const template = this.#number(templateInit);
    const entry = this.#hold(this.#newEntry());
    entry.submitted = true;
    if (makeSink) entry.sink = makeSink(entry);
    const sequence = ++this.#sequence;
    this.#pending.set(sequence, entry);
    entry.writeId(this.#id, 0);
    const payload = encodeSubmit(sequence, this.#id, template, call, running()?.number);
    this.enqueue(FrameKind.SUBMIT, payload, [...uses, entry]);
    return entry;
  }

  /**
   * Encodes a value for the node. If the value is too long for a frame, it waits for room and writes the value to
   * shared memory. It copies the buffers before it waits, because the program may change its arrays meanwhile.
   */
  async encode(packed: Packed, options: WaitOptions = {}): Promise<Uint8Array> {
    if (sizeOf(packed) <= (this.welcome.limits?.inlineBytes ?? 0)) return encodeValue(packed);
    return this.#store({ ...packed, buffers: packed.buffers.map((buffer) => Buffer.from(buffer)) }, options);
  }

  /** Waits for room, and writes a value that no program can change meanwhile. */
  async #store(packed: Packed, options: WaitOptions): Promise<Uint8Array> {
    this.check();
    const layout = lay(packed);
    if (this.#transfers) return encodePlaced(packed.refs, await this.#transfers.upload(layout, options), layout.size);
    const id = ++this.#query;
    let grant: Grant | MobulaError | undefined;
    const bytes = BigInt(layout.size);
    this.#frames.send(
      FrameKind.GRANT_REQUEST,
      toBinary(GrantRequestSchema, create(GrantRequestSchema, { id, bytes, byNode: true })),
    );
    await this.wait(options, (wake) => {
      this.#grants.set(id, (answer) => {
        grant = answer;
        wake();
      });
      return () => {
        this.#grants.delete(id);
        if (!grant)
          this.#frames.send(
            FrameKind.GRANT_REQUEST,
            toBinary(GrantRequestSchema, create(GrantRequestSchema, { id, withdraw: true })),
          );
      };
    });
    if (!grant || grant instanceof Error)
      throw grant ?? new MobulaError("INTERNAL", "a request for room got no answer");
    if (grant.error) throw fromErrorValue(grant.error);
    try {
      await this.shared.write(grant, layout);
    } catch (error) {
      this.#giveBack(grant.segment);
      throw error;
    }
    return encodePlaced(packed.refs, grant.segment, layout.size);
  }

  /** Unlike a query, a copy does not release the task's CPU, and cannot be aborted. */
  async #copyBlock(...[value, blockData]: Parameters<CopyBlock>): Promise<Uint8Array> {
    this.check();
    const id = ++this.#query;
    this.#frames.send(
      FrameKind.QUERY,
      toBinary(QuerySchema, create(QuerySchema, { id, kind: { case: "copyBlock", value }, blockData })),
    );
    if (this.#waiting++ === 0) this.#connection.socket.ref();
    const reply = await new Promise<Reply | MobulaError>((resolve) => this.#queries.set(id, resolve));
    this.#queries.delete(id);
    if (--this.#waiting === 0 && !this.#listener.work) this.#connection.socket.unref();
    if (reply instanceof Error) throw reply;
    if (reply.error) throw fromErrorValue(reply.error);
    return reply.blockData;
  }

  #giveBack(segment: number): void {
    this.#frames.send(FrameKind.SEGMENT_GONE, toBinary(SegmentGoneSchema, create(SegmentGoneSchema, { segment })));
  }

  /**
   * Creates an object and returns immediately. Later frames wait until the value is written. If that fails, the error
   * becomes the object's value.
   */
  putLarge(packed: Packed, uses: readonly Entry[]): Entry {
    return this.#putLarge(packed, uses, this.encode(packed), () => {});
  }

  #putLarge(
    packed: Packed,
    uses: readonly Entry[],
    encoded: Promise<Uint8Array>,
    done: (isWritten: boolean) => void,
  ): Entry {
    const entry = this.#hold(this.#newEntry());
    const frame = this.enqueue(FrameKind.PUT, undefined, [...uses, entry], undefined, sizeOf(packed));
    const put = (value: Uint8Array, isWritten: boolean) => {
      done(isWritten);
      frame.payload = toBinary(PutSchema, create(PutSchema, { objectId: entry.id, value }));
      this.#queue.flush();
    };
    encoded.then(
      (value) => put(value, true),
      (error: unknown) => put(encodeError(error), false),
    );
    return entry;
  }

  /** Creates an object, which the caller holds. It waits until the node has credit for it. */
  async put(packed: Packed, uses: readonly Entry[], options: WaitOptions): Promise<Entry> {
    this.#puts++;
    try {
      return await this.#put(packed, uses, options);
    } finally {
      this.#puts--;
      if (this.#leaves) this.leave();
    }
  }

  async #put(packed: Packed, uses: readonly Entry[], options: WaitOptions): Promise<Entry> {
    this.check();
    const value = await this.encode(packed, options);
    const made = this.#newEntry();
    const payload = toBinary(PutSchema, create(PutSchema, { objectId: made.id, value }));
    await this.wait(options, (wake) => {
      const frame = this.enqueue(FrameKind.PUT, payload, uses, wake);
      return () => this.#queue.withdraw(frame);
    });
    this.check();
    const entry = this.#hold(made);
    // a stored value may move, so only the node knows its location
    const inline = sizeOf(packed) <= (this.welcome.limits?.inlineBytes ?? 0);
    if (inline && this.#overflow.keeps(value)) entry.value = value;
    entry.ready = true;
    return entry;
  }

  /** Waits until no call is queued in this process. */
  async drain(options: WaitOptions): Promise<void> {
    while (!this.#queue.isEmpty) {
      await this.wait(options, (wake) => {
        this.#queue.whenEmpty(wake);
        return () => {};
      });
    }
    this.check();
  }

  /** Returns the number under which the node knows a template. */
  #number(template: TemplateInit): number {
    let number = this.#templates.get(template);
    if (number === this.#latest) return number;
    if (number === undefined) {
      checkCounts(template.options ?? {});
      const refusal = unappliedOption(template.options ?? {}, this.welcome);
      if (refusal) throw refusal;
      const [oldest] = this.#templates;
      if (this.#templates.size >= TEMPLATES && oldest) {
        this.#templates.delete(oldest[0]);
        this.#free.push(oldest[1]);
        this.enqueue(FrameKind.TEMPLATE, toBinary(TemplateSchema, create(TemplateSchema, { id: oldest[1] })));
      }
      number = this.#free.pop() ?? this.#templates.size + 1;
      this.enqueue(FrameKind.TEMPLATE, toBinary(TemplateSchema, create(TemplateSchema, { ...template, id: number })));
    }
    this.#templates.delete(template);
    this.#templates.set(template, number);
    this.#latest = number;
    return number;
  }

  /** Creates the entry of a new object: the first result of a task, or a value that is put. */
  #newEntry(): Entry {
    return new Entry(this.welcome.idRoot, ++this.#ids, true);
  }

  /**
   * Sends a frame after all frames that wait for credit. The frame holds the objects that it uses until then, so that
   * no Release overtakes it.
   */
  enqueue(
    kind: FrameKind,
    payload: Uint8Array | undefined,
    uses: readonly Entry[] = [],
    sent?: () => void,
    size?: number,
  ): QueuedFrame {
    for (const entry of uses) entry.holds++;
    const done = () => {
      for (const entry of uses) this.release(entry);
      sent?.();
    };
    const frame: QueuedFrame = { kind, payload, done, size };
    this.#queue.enqueue(frame);
    return frame;
  }

  /**
   * Calls a function when every frame that is queued so far has left this process or has been dropped. It gets the
   * error of a failed write.
   */
  whenWritten(then: (error?: Error | null) => void): void {
    this.#queue.whenEmpty(() => this.#frames.whenWritten(then));
  }

  /** Sends a frame immediately, ahead of any frames that wait for credit. */
  send(kind: FrameKind, payload: Uint8Array): void {
    this.#frames.send(kind, payload);
  }

  // Objects

  /**
   * Returns and holds the entry of an object that a value or a reply refers to. Another hold must cover the object,
   * unless the node has `given` this session one.
   */
  refer(id: Uint8Array, given = false): Entry {
    const key = keyOf(id, this.welcome.idRoot);
    const known = this.#objects.get(key);
    if (known) known.holds++;
    if (known && !known.isExpected) {
      if (given) this.#sendRelease(id); // one hold at the node is enough
      return known;
    }
    if (known) known.isExpected = false;
    const entry = known ?? this.#hold(new Entry(new Uint8Array(id), key));
    if (!given) this.#frames.send(FrameKind.HOLD, toBinary(HoldSchema, create(HoldSchema, { objectIds: id })));
    return entry;
  }

  /** Returns and holds the entry of an object that the session is about to adopt. */
  expect(id: Uint8Array): Entry {
    const key = keyOf(id, this.welcome.idRoot);
    const known = this.#objects.get(key);
    if (known) known.holds++;
    return known ?? this.#hold(Object.assign(new Entry(new Uint8Array(id), key), { isExpected: true }));
  }

  /** Drops a hold on the entry when `owner` is garbage collected. */
  releaseWhenCollected(owner: object, entry: Entry): void {
    this.#registry.register(owner, entry);
  }

  /** Drops a hold. */
  release(entry: Entry): void {
    if (--entry.holds > 0) return;
    this.#objects.delete(entry.key);
    this.unread.released(entry);
    entry.sink?.released?.();
    entry.successor?.session.release(entry.successor.entry);
    if (!entry.isExpected) this.#sendRelease(entry);
  }

  /** Adds an id to the next batch of releases, which is sent in a microtask. */
  #sendRelease(gone: Entry | Uint8Array): void {
    if (this.#released === 0) queueMicrotask(() => this.#sendReleases());
    if (this.#released + ID_BYTES > this.#releases.length)
      this.#releases = Buffer.concat([this.#releases], 2 * this.#releases.length);
    if (gone instanceof Entry) gone.writeId(this.#releases, this.#released);
    else this.#releases.set(gone, this.#released);
    this.#released += ID_BYTES;
  }

  #sendReleases(): void {
    const most = PAYLOAD_BYTES - (PAYLOAD_BYTES % ID_BYTES) - ID_BYTES; // what fits a frame
    for (let at = 0; at < this.#released; at += most) {
      const objectIds = this.#releases.subarray(at, Math.min(at + most, this.#released));
      this.#frames.send(FrameKind.RELEASE, encodeRelease(objectIds));
    }
    this.#released = 0;
  }

  /** Returns the entry of a further result of a call. The session already has a hold on it. */
  result(first: Entry, index: number): Entry {
    const id = Buffer.from(first.id);
    id.writeUInt32BE(index, 16);
    return this.#hold(new Entry(id, keyOf(id, this.welcome.idRoot)));
  }

  /** Releases a further result of a call that nobody wants. */
  drop(first: Entry, index: number): void {
    const id = Buffer.from(first.id);
    id.writeUInt32BE(index, 16);
    this.#sendRelease(id);
  }

  #hold(entry: Entry): Entry {
    this.#objects.set(entry.key, entry);
    return entry;
  }

  /** Waits until an object is ready, or until its value has arrived. The caller keeps the object held. */
  async until(what: "ready" | "value", entry: Entry, options: WaitOptions): Promise<void> {
    while (!(what === "value" ? entry.value : entry.ready)) {
      this.check();
      this.ask(entry, what);
      const begin = (wake: () => void) => {
        entry.watch(wake);
        return () => entry.unwatch(wake);
      };
      await this.wait(options, begin, entry.submitted ? undefined : entry.id);
    }
  }

  /** Asks the node for an object, unless its answer is on the way. */
  ask(entry: Entry, what: "ready" | "value"): void {
    if (this.#ended || entry.submitted || entry.value || (what === "ready" && entry.ready)) return;
    if (entry.asked === what || entry.asked === "value") return;
    entry.asked = what;
    this.#frames.send(
      FrameKind.GET,
      toBinary(GetSchema, create(GetSchema, { objectIds: entry.id, readyOnly: what === "ready" })),
    );
  }

  /**
   * Returns the parts of an encoded value, synchronously unless they are in the object store. If the value is an error,
   * it throws that error. The options limit the download of a remote driver.
   */
  read(encoded: Uint8Array, options: WaitOptions = {}): Packed | Promise<Packed> {
    const { format, meta, buffers, refs, block } = decodeValue(encoded);
    if (block && this.#transfers)
      return this.#transfers.download(block, options).then((bytes) => readable(format, open(bytes)));
    if (block)
      return this.shared.read(block.segment, block.offset, block.size).then((bytes) => readable(format, open(bytes)));
    return readable(format, { meta, buffers: buffers.map((b) => new Uint8Array(b)), refs: ids(refs) });
  }

  // Other requests

  cancel(entry: Entry, force: boolean, recursive: boolean): void {
    this.unread.ignore(entry);
    this.enqueue(
      FrameKind.CANCEL,
      toBinary(CancelSchema, create(CancelSchema, { objectId: entry.id, force, recursive })),
    );
  }

  kill(actorId: Uint8Array, noRestart: boolean): void {
    this.enqueue(
      FrameKind.KILL_ACTOR,
      toBinary(KillActorSchema, create(KillActorSchema, { actorId, noRestart, fromHandle: true })),
    );
  }

  /** Sends a query to the node. It rejects if the reply is an error. */
  async query(
    kind: NonNullable<MessageInitShape<typeof QuerySchema>["kind"]>,
    options: WaitOptions = {},
  ): Promise<Reply> {
    this.check();
    const id = ++this.#query;
    let reply: Reply | MobulaError | undefined;
    this.#frames.send(FrameKind.QUERY, toBinary(QuerySchema, create(QuerySchema, { id, kind })));
    const begin = (wake: () => void) => {
      this.#queries.set(id, (answer) => {
        reply = answer;
        wake();
      });
      return () => this.#queries.delete(id);
    };
    // A query needs no CPU, so one from outside a task does not concern the tasks of this process.
    await this.#wait(options, begin, () => running()?.waits(undefined));
    if (!reply || reply instanceof Error) throw reply ?? new MobulaError("INTERNAL", "a query got no reply");
    if (reply.error) throw fromErrorValue(reply.error);
    return reply;
  }

  // Waiting

  /**
   * Waits until the callback that `begin` receives is called, and keeps the program alive meanwhile. `begin` returns a
   * function that abandons the wait. A task releases its CPU while it waits, and stops waiting when it is cancelled.
   * `asked` is the awaited object, if the task has requested it from the node.
   */
  wait(options: WaitOptions, begin: (wake: () => void) => () => void, asked?: Uint8Array): Promise<void> {
    return this.#wait(options, begin, () => releaseCpus(asked));
  }

  async #wait(
    { signal, timeoutMs }: WaitOptions,
    begin: (wake: () => void) => () => void,
    release: () => (() => void) | undefined,
  ): Promise<void> {
    const task = running();
    const signals = [signal, task?.context.signal].filter((one) => one !== undefined);
    for (const one of signals) one.throwIfAborted();
    const goOn = release();
    let stop = () => {};
    let timer: NodeJS.Timeout | undefined;
    let aborted = () => {};
    if (this.#waiting++ === 0) this.#connection.socket.ref();
    try {
      await new Promise<void>((resolve, reject) => {
        aborted = () => reject(signals.find((one) => one.aborted)?.reason);
        for (const one of signals) one.addEventListener("abort", aborted);
        if (timeoutMs !== undefined) {
          const error = () =>
            new MobulaError("GET_TIMEOUT", `the wait timed out after ${timeoutMs} ms; the result may still arrive`);
          timer = setTimeout(() => reject(error()), timeoutMs);
        }
        stop = begin(resolve);
      });
    } finally {
      stop();
      clearTimeout(timer);
      for (const one of signals) one.removeEventListener("abort", aborted);
      goOn?.();
      if (--this.#waiting === 0 && !this.#listener.work) this.#connection.socket.unref();
    }
  }

  // Frames from the node

  #handle(kind: FrameKind, payload: Uint8Array): void {
    switch (kind) {
      case FrameKind.RESULT:
        return this.#onResult(payload);
      case FrameKind.CREDIT: {
        const { bytes, count, itemBytes, overflowing } = fromBinary(CreditSchema, payload);
        if (count) this.#overflow.active = overflowing;
        if (itemBytes) this.#listener.itemCredit?.(Number(itemBytes));
        return this.#queue.grant(Number(bytes), Number(count));
      }
      case FrameKind.REPLY: {
        const reply = fromBinary(ReplySchema, payload);
        return this.#queries.get(reply.id)?.(reply);
      }
      case FrameKind.NOTICE:
        return this.#onNotice(fromBinary(NoticeSchema, payload));
      case FrameKind.SEGMENT_GONE:
        return this.shared.forget(fromBinary(SegmentGoneSchema, payload).segment);
      case FrameKind.COLLECT:
        return collectGarbage();
      case FrameKind.SEGMENT: {
        // Node.js cannot receive the descriptor that comes with it
        const { segment, nodeFd } = fromBinary(SegmentSchema, payload);
        return this.shared.tell(segment, nodeFd);
      }
      case FrameKind.GRANT: {
        const grant = fromBinary(GrantSchema, payload);
        const answer = this.#grants.get(grant.id);
        if (answer) answer(grant);
        else if (!grant.error) this.#giveBack(grant.segment); // it was withdrawn
        return;
      }
      case FrameKind.FREED: // only concerns segments that a client allocates itself
        return;
      case FrameKind.GOODBYE: {
        const { error } = fromBinary(GoodbyeSchema, payload); // the end of the connection follows
        if (error) this.#stopped = fromErrorValue(error);
        return;
      }
      default:
        if (!this.#listener.work) throw new MobulaError("INTERNAL", `a frame of the unknown kind ${kind}`);
        return this.#listener.work(kind, payload);
    }
  }

  #onNotice(notice: Notice): void {
    const { drain, alias } = notice;
    if (drain) {
      this.drainStep = drain;
      this.driver?.changed(this);
    } else if (alias.length > 0) {
      const idAt = (at: number) => Buffer.concat([alias.subarray(at, at + 16)], ID_BYTES);
      const entry = this.#objects.get(keyOf(idAt(0), this.welcome.idRoot));
      if (entry) entry.aliasOf = idAt(16);
    } else if (notice.kind === Notice_Kind.WARNING && notice.source) this.unread.constructorFailed(notice);
    else {
      this.#listener.notice?.(notice);
      // The program's own node prints the output that is not acknowledged when the program exits.
      if (this.#connection.owned && (notice.kind === Notice_Kind.STDOUT || notice.kind === Notice_Kind.STDERR)) {
        this.#frames.send(FrameKind.CREDIT, toBinary(CreditSchema, create(CreditSchema, { acked: ++this.#printed })));
      }
    }
  }

  #onResult(payload: Uint8Array): void {
    const { sequence, index, objectId, value, overflowing } = decodeResult(payload);
    this.#results.taken += value.length;
    if (this.#results.granted - this.#results.taken <= RESULT_WINDOW / 2) {
      this.#results.granted = this.#results.taken + RESULT_WINDOW;
      this.#frames.send(
        FrameKind.CREDIT,
        toBinary(CreditSchema, create(CreditSchema, { bytes: BigInt(this.#results.granted) })),
      );
    }
    let entry = sequence ? this.#pending.get(sequence) : this.#objects.get(keyOf(objectId, this.welcome.idRoot));
    if (!entry) return; // it was released meanwhile
    if (sequence) {
      const { sink } = entry;
      const first = entry;
      if (index > 0) entry = sink?.entry(index);
      if (!sink || sink.isLast(index)) {
        this.#pending.delete(sequence);
        this.storedArguments.finished(first);
      }
      if (!entry) return;
      this.unread.arrived(entry, value);
    } else if (entry.asked === "ready" || value.length > 0) entry.asked = "";
    entry.submitted = false;
    entry.ready = true;
    if (overflowing && value.length > 0) this.#overflow.add(entry, value.length);
    if (value.length > 0) entry.value = value;
    entry.notify();
  }

  // Closing

  get ended(): boolean {
    return this.#ended !== undefined;
  }

  /** Why the session has closed. */
  get failure(): MobulaError | undefined {
    return this.#ended;
  }

  /** Tells a draining node that this session submits nothing more, once its puts have been sent. */
  leave(): void {
    this.#leaves = this.#puts > 0;
    if (this.#leaves) return;
    this.enqueue(
      FrameKind.QUERY,
      toBinary(QuerySchema, create(QuerySchema, { id: ++this.#query, kind: { case: "leave", value: true } })),
    );
  }

  /** Throws if the session has closed. */
  check(): void {
    if (this.#ended) throw this.#ended;
  }

  #end(reason: string): void {
    const { nodePid } = this.welcome;
    const [peer, advice] = this.relay
      ? [
          `${this.relay.address}, through the relay (pid ${nodePid}),`,
          "check that the cluster is running, and submit the work again",
        ]
      : [`the node (pid ${nodePid})`, "its log says why; submit the work again"];
    const [code, message, hint]: [ErrorCode, string, string] = this.#closing
      ? [
          "SESSION_CLOSED",
          "the session was closed by this program",
          "get the results that you need before you shut down",
        ]
      : ["NODE_LOST", `the connection to ${peer} ended: ${reason}`, advice];
    this.#ended = this.#stopped ?? new MobulaError(code, message, { execution: "may have executed", hint });
    for (const entry of [...this.#objects.values()]) entry.notify();
    for (const answer of [...this.#queries.values(), ...this.#grants.values()]) answer(this.#ended);
    this.#queue.close();
    this.storedArguments.close();
    this.shared.close();
    this.#resolveClosed();
    this.#listener.ended?.();
    this.driver?.changed(this);
  }

  /**
   * Closes the session gracefully, and stops the node if the session started it. Pending worker output arrives first.
   */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    this.unread.close();
    if (!this.#ended) {
      const failure =
        Number(process.exitCode ?? 0) === 0
          ? {}
          : { error: { message: `the driver exited with status ${process.exitCode}` } };
      this.#frames.finish(
        FrameKind.GOODBYE,
        toBinary(GoodbyeSchema, create(GoodbyeSchema, { reason: "closed by the client", ...failure })),
      );
      this.#connection.socket.ref();
      const timer = setTimeout(() => this.#connection.socket.destroy(), END_MS);
      await this.#closed;
      clearTimeout(timer);
    }
    await this.#connection.ended();
  }
}

/** Returns the parts of a value. It throws if the value is an error or a pickle. */
function readable(format: number, parts: Packed): Packed {
  if (format === ValueFormat.MSGPACK) return parts;
  if (format === ValueFormat.ERROR) throw fromErrorValue(fromBinary(ErrorValueSchema, parts.meta));
  throw new MobulaError("BAD_VALUE", "the value is a pickle, which only Python can read", {
    hint: "give the Python task or put that created it the option portable=True",
  });
}

/** Reads the node's answer to Hello, and throws the error if the node refuses. */
function welcomed(kind: FrameKind, payload: Uint8Array): Welcome {
  if (kind === FrameKind.WELCOME) return fromBinary(WelcomeSchema, payload);
  const refusal = kind === FrameKind.REFUSED ? fromBinary(RefusedSchema, payload).error : undefined;
  throw refusal ? fromErrorValue(refusal) : new MobulaError("UNAVAILABLE", "the peer is not a Mobula node");
}

/**
 * Runs the garbage collector, to find refs that the program has dropped. Node.js has no function for that, but its
 * inspector does, and needs no port.
 */
function collectGarbage(): void {
  try {
    const inspector = new Inspector();
    inspector.connect();
    // disconnect() never returns if it is called inside the callback
    inspector.post("HeapProfiler.collectGarbage", () => setImmediate(() => inspector.disconnect()));
  } catch {
    // The permission model forbids the inspector. The refs are then found by the next ordinary collection.
  }
}

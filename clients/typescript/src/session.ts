import { Session as Inspector } from "node:inspector";

import { create, fromBinary, type MessageInitShape, toBinary } from "@bufbuild/protobuf";

import { Entry, ID_BYTES, type Key, keyOf, type Others } from "./entry.js";
import { type ErrorCode, MobulaError } from "./errors.js";
import { Frames, PAYLOAD_BYTES } from "./frames.js";
import { Gate, type Gated } from "./gate.js";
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
import { encodeError, fromErrorValue } from "./remote-error.js";
import { SharedMemory } from "./shared-memory.js";
import { running } from "./task.js";
import { ids, lay, open } from "./values/stored.js";
import type { Packed } from "./values/write.js";
import { type Call, decodeResult, decodeValue, encodePlaced, encodeRelease, encodeSubmit, encodeValue, sizeOf } from "./wire.js";

export const RESULT_WINDOW = 64 << 20; // bytes of results that the node may be ahead of this process
/** Arguments that are longer together go through shared memory. */
export const ARGS_BYTES = PAYLOAD_BYTES - (64 << 10); // arguments have to fit a frame together with everything else
const HANDSHAKE_MS = 10_000;
const END_MS = 5_000;
const TEMPLATES = 10_000; // known to the node at a time; those that were not used for longest are given back
/** How long somebody waits. */
export interface Patience {
  /** Ends the wait; the promise rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
  /** Ends the wait after so many milliseconds; the promise rejects with a MobulaError of code GET_TIMEOUT. */
  readonly timeoutMs?: number | undefined;
}

/** What many calls share; a session knows it by the object that it is. */
export type Called = Readonly<MessageInitShape<typeof TemplateSchema>>;

/** Who hears what the node says beside its answers. */
export interface Told {
  /** Lines for the person at the driver. */
  readonly notice?: (notice: Notice) => void;
  /** What only workers are told. */
  readonly work?: (kind: FrameKind, payload: Uint8Array) => void;
  /** How many bytes tasks may have yielded in all. */
  readonly itemCredit?: (bytes: number) => void;
  /** The end of the session. */
  readonly ended?: () => void;
}

/** An open session: what docs/protocol.md asks of a client. */
export class Session {
  readonly welcome: Welcome;
  /** That in which the job's workers start. */
  readonly directory: string;
  readonly shared: SharedMemory;
  readonly #connection: Connection;
  readonly #frames: Frames;
  readonly #told: Told;
  readonly #objects = new Map<Key, Entry>();
  readonly #pending = new Map<number, Entry>(); // by the sequence of their calls
  readonly #templates = new Map<Called, number>(); // those used last come last
  readonly #free: number[] = []; // numbers of templates that were given back
  readonly #queries = new Map<bigint, (reply: Reply | MobulaError) => void>();
  readonly #grants = new Map<bigint, (grant: Grant | MobulaError) => void>(); // requests for room
  readonly #registry = new FinalizationRegistry<Entry>((entry) => this.release(entry));
  readonly #gate: Gate;
  readonly #closed: Promise<void>;
  #releases = Buffer.allocUnsafe(64 * ID_BYTES);
  #released = 0; // bytes of those
  readonly #id = Buffer.alloc(ID_BYTES); // of the call that is being submitted
  #ended: MobulaError | undefined;
  #closing: Promise<void> | undefined;
  #resolveClosed = () => {};
  #latest = 0; // number of the template that was used last
  #waiting = 0;
  #ids = 0;
  #sequence = 0;
  #query = 0n;
  #results = { taken: 0, granted: RESULT_WINDOW };

  /** Opens a session on a connection, which it takes over. */
  static async open(
    connection: Connection,
    hello: MessageInitShape<typeof HelloSchema> & { readonly workingDir: string },
    told: Told,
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
          const session = new Session(connection, frames, welcomed(kind, payload), hello.workingDir, told);
          handle = (kind, payload) => session.#handle(kind, payload); // maybe at once: frames may come together with Welcome
          end = (reason) => session.#end(reason);
          resolve(session);
        } catch (error) {
          reject(error);
        }
      };
    });
    const timer = setTimeout(() => end(`it did not answer within ${HANDSHAKE_MS / 1000} s`), HANDSHAKE_MS);
    frames.send(FrameKind.HELLO, toBinary(HelloSchema, create(HelloSchema, hello)));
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

  private constructor(connection: Connection, frames: Frames, welcome: Welcome, directory: string, told: Told) {
    this.#connection = connection;
    this.#frames = frames;
    this.#told = told;
    this.welcome = welcome;
    this.directory = directory;
    this.shared = new SharedMemory(welcome.nodePid);
    this.#gate = new Gate(frames, Number(welcome.creditBytes), Number(welcome.creditCount));
    this.#closed = new Promise((resolve) => {
      this.#resolveClosed = resolve;
    });
    if (!told.work) connection.socket.unref(); // only who waits for something keeps the program alive
  }

  // Calls and puts

  /** Throws if there can be no further call: because the session has ended, or too many wait. */
  admit(): void {
    this.check();
    this.#gate.check();
  }

  /** Submits a call, of which admit has said that it can be, and returns its first result, which the caller holds. It does not wait. `others` makes what takes the further ones. */
  submit(called: Called, call: Call, uses: readonly Entry[], others?: (first: Entry) => Others): Entry {
    if (call.args.length > ARGS_BYTES) {
      const what = `the arguments have ${call.args.length} bytes beside those that are large by themselves, and ${ARGS_BYTES} fit a call`;
      throw new MobulaError("BAD_VALUE", what, { execution: "not executed", hint: "put them, and pass their refs" });
    }
    const template = this.#number(called);
    const entry = this.#hold(this.#newEntry());
    entry.submitted = true;
    if (others) entry.others = others(entry);
    const sequence = ++this.#sequence;
    this.#pending.set(sequence, entry);
    entry.writeId(this.#id, 0);
    const payload = encodeSubmit(sequence, this.#id, template, call, running()?.number);
    this.pass(FrameKind.SUBMIT, payload, [...uses, entry]);
    return entry;
  }

  /** Encodes a value for the node. One that is too long for a frame is written to shared memory, which is waited for. */
  async encode(packed: Packed, patience: Patience = {}): Promise<Uint8Array> {
    if (sizeOf(packed) <= (this.welcome.limits?.inlineBytes ?? 0)) return encodeValue(packed);
    this.check();
    const layout = lay(packed);
    const id = ++this.#query;
    let grant: Grant | MobulaError | undefined;
    const bytes = BigInt(layout.size);
    this.#frames.send(FrameKind.GRANT_REQUEST, toBinary(GrantRequestSchema, create(GrantRequestSchema, { id, bytes, byNode: true })));
    await this.wait(patience, (wake) => {
      this.#grants.set(id, (answer) => {
        grant = answer;
        wake();
      });
      return () => {
        this.#grants.delete(id);
        if (!grant) this.#frames.send(FrameKind.GRANT_REQUEST, toBinary(GrantRequestSchema, create(GrantRequestSchema, { id, withdraw: true })));
      };
    });
    if (!grant || grant instanceof Error) throw grant ?? new MobulaError("INTERNAL", "a request for room was answered by nothing");
    if (grant.error) throw fromErrorValue(grant.error);
    try {
      await this.shared.write(grant.nodeFd, layout);
    } catch (error) {
      this.#giveBack(grant.segment);
      throw error;
    }
    return encodePlaced(packed.refs, grant.segment, layout.size);
  }

  #giveBack(segment: number): void {
    this.#frames.send(FrameKind.SEGMENT_GONE, toBinary(SegmentGoneSchema, create(SegmentGoneSchema, { segment })));
  }

  /** Makes an object of a value at once, though it may have to be written first: then later frames wait. What goes wrong is the object's value. */
  putLarge(packed: Packed, uses: readonly Entry[]): Entry {
    const entry = this.#hold(this.#newEntry());
    const frame = this.pass(FrameKind.PUT, undefined, [...uses, entry], undefined, sizeOf(packed));
    const put = (value: Uint8Array) => {
      frame.payload = toBinary(PutSchema, create(PutSchema, { objectId: entry.id, value }));
      this.#gate.look();
    };
    this.encode(packed).then(put, (error: unknown) => put(encodeError(error)));
    return entry;
  }

  /** Makes an object of a value, which the caller holds. It waits until the node takes it. */
  async put(packed: Packed, uses: readonly Entry[], patience: Patience): Promise<Entry> {
    this.check();
    const value = await this.encode(packed, patience);
    const made = this.#newEntry();
    const payload = toBinary(PutSchema, create(PutSchema, { objectId: made.id, value }));
    await this.wait(patience, (wake) => {
      const frame = this.pass(FrameKind.PUT, payload, uses, wake);
      return () => this.#gate.withdraw(frame);
    });
    this.check();
    const entry = this.#hold(made);
    if (sizeOf(packed) <= (this.welcome.limits?.inlineBytes ?? 0)) entry.value = value; // what is stored may move, and the node knows where it is
    entry.ready = true;
    return entry;
  }

  /** Waits until no call waits in this process for the node to take it. */
  async drain(patience: Patience): Promise<void> {
    while (!this.#gate.isOpen) {
      await this.wait(patience, (wake) => {
        this.#gate.whenOpen(wake);
        return () => {};
      });
    }
    this.check();
  }

  /** Returns the number under which the node knows a template. */
  #number(template: Called): number {
    let number = this.#templates.get(template);
    if (number === this.#latest) return number;
    if (number === undefined) {
      const [oldest] = this.#templates;
      if (this.#templates.size >= TEMPLATES && oldest) {
        this.#templates.delete(oldest[0]);
        this.#free.push(oldest[1]);
        this.pass(FrameKind.TEMPLATE, toBinary(TemplateSchema, create(TemplateSchema, { id: oldest[1] })));
      }
      number = this.#free.pop() ?? this.#templates.size + 1;
      this.pass(FrameKind.TEMPLATE, toBinary(TemplateSchema, create(TemplateSchema, { ...template, id: number })));
    }
    this.#templates.delete(template);
    this.#templates.set(template, number);
    this.#latest = number;
    return number;
  }

  /** Makes the entry of a new object: the first of a task, or one that is put. */
  #newEntry(): Entry {
    return new Entry(this.welcome.idRoot, ++this.#ids, true);
  }

  /** Sends a frame after all others that wait for credit. Until then it holds what it uses, so that no Release overtakes it. */
  pass(kind: FrameKind, payload: Uint8Array | undefined, uses: readonly Entry[] = [], sent?: () => void, size?: number): Gated {
    for (const entry of uses) entry.holds++;
    const done = () => {
      for (const entry of uses) this.release(entry);
      sent?.();
    };
    const frame: Gated = { kind, payload, done, size };
    this.#gate.pass(frame);
    return frame;
  }

  /** Sends a frame that nothing needs to wait for. */
  send(kind: FrameKind, payload: Uint8Array): void {
    this.#frames.send(kind, payload);
  }

  // Objects

  /** Returns the entry of an object to which a value or an answer refers, and holds it. Another hold must cover it, unless the node has `given` one. */
  refer(id: Uint8Array, given = false): Entry {
    const key = keyOf(id, this.welcome.idRoot);
    const known = this.#objects.get(key);
    if (known) {
      known.holds++;
      if (given) this.#sendRelease(id); // one hold at the node is enough
      return known;
    }
    const entry = this.#hold(new Entry(new Uint8Array(id), key));
    if (!given) this.#frames.send(FrameKind.HOLD, toBinary(HoldSchema, create(HoldSchema, { objectIds: id })));
    return entry;
  }

  /** Has a hold dropped when an object of the program is collected. */
  follow(owner: object, entry: Entry): void {
    this.#registry.register(owner, entry);
  }

  /** Drops a hold. */
  release(entry: Entry): void {
    if (--entry.holds > 0) return;
    this.#objects.delete(entry.key);
    entry.others?.released?.();
    this.#sendRelease(entry);
  }

  /** Appends the id of what was let go to those that the node is told of in a moment. */
  #sendRelease(gone: Entry | Uint8Array): void {
    if (this.#released === 0) queueMicrotask(() => this.#sendReleases());
    if (this.#released + ID_BYTES > this.#releases.length) this.#releases = Buffer.concat([this.#releases], 2 * this.#releases.length);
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

  /** Returns the entry of a further result of a call, of which the session has a hold. */
  result(first: Entry, index: number): Entry {
    const id = Buffer.from(first.id);
    id.writeUInt32BE(index, 16);
    return this.#hold(new Entry(id, keyOf(id, this.welcome.idRoot)));
  }

  /** Lets go of a further result of a call that nobody wants. */
  drop(first: Entry, index: number): void {
    const id = Buffer.from(first.id);
    id.writeUInt32BE(index, 16);
    this.#sendRelease(id);
  }

  #hold(entry: Entry): Entry {
    this.#objects.set(entry.key, entry);
    return entry;
  }

  /** Waits until an object is ready, or its value is here. The caller keeps the object held. */
  async until(what: "ready" | "value", entry: Entry, patience: Patience): Promise<void> {
    while (!(what === "value" ? entry.value : entry.ready)) {
      this.check();
      this.ask(entry, what);
      const begin = (wake: () => void) => {
        entry.watch(wake);
        return () => entry.unwatch(wake);
      };
      await this.wait(patience, begin, entry.submitted ? undefined : entry.id);
    }
  }

  /** Asks the node for an object, unless its answer is on the way. */
  ask(entry: Entry, what: "ready" | "value"): void {
    if (this.#ended || entry.submitted || entry.value || (what === "ready" && entry.ready)) return;
    if (entry.asked === what || entry.asked === "value") return;
    entry.asked = what;
    this.#frames.send(FrameKind.GET, toBinary(GetSchema, create(GetSchema, { objectIds: entry.id, readyOnly: what === "ready" })));
  }

  /** Returns the parts of an encoded value, at once unless they lie in shared memory. It throws the error that the value is. */
  read(encoded: Uint8Array): Packed | Promise<Packed> {
    const { format, meta, buffers, refs, block } = decodeValue(encoded);
    if (block) return this.shared.read(block.segment, block.offset, block.size).then((bytes) => readable(format, open(bytes)));
    return readable(format, { meta, buffers: buffers.map((b) => new Uint8Array(b)), refs: ids(refs) });
  }

  // Other requests

  cancel(entry: Entry, force: boolean, recursive: boolean): void {
    this.pass(FrameKind.CANCEL, toBinary(CancelSchema, create(CancelSchema, { objectId: entry.id, force, recursive })));
  }

  kill(actorId: Uint8Array, noRestart: boolean): void {
    this.pass(FrameKind.KILL_ACTOR, toBinary(KillActorSchema, create(KillActorSchema, { actorId, noRestart })));
  }

  /** Asks the node, and rejects with the error that it answers. */
  async query(kind: NonNullable<MessageInitShape<typeof QuerySchema>["kind"]>, patience: Patience = {}): Promise<Reply> {
    this.check();
    const id = ++this.#query;
    let reply: Reply | MobulaError | undefined;
    this.#frames.send(FrameKind.QUERY, toBinary(QuerySchema, create(QuerySchema, { id, kind })));
    await this.wait(patience, (wake) => {
      this.#queries.set(id, (answer) => {
        reply = answer;
        wake();
      });
      return () => this.#queries.delete(id);
    });
    if (!reply || reply instanceof Error) throw reply ?? new MobulaError("INTERNAL", "a query was answered by nothing");
    if (reply.error) throw fromErrorValue(reply.error);
    return reply;
  }

  // Waiting

  /**
   * Waits until somebody calls what `begin` is given, and keeps the program alive meanwhile. `begin` returns how to give up. A task lends its CPU as long, and
   * waits no longer once it is cancelled. `asked` is the object for which it waits if it has asked the node for that.
   */
  async wait({ signal, timeoutMs }: Patience, begin: (wake: () => void) => () => void, asked?: Uint8Array): Promise<void> {
    const task = running();
    const signals = [signal, task?.context.signal].filter((one) => one !== undefined);
    for (const one of signals) one.throwIfAborted();
    const goOn = task?.waits(asked);
    let stop = () => {};
    let timer: NodeJS.Timeout | undefined;
    let aborted = () => {};
    if (this.#waiting++ === 0) this.#connection.socket.ref();
    try {
      await new Promise<void>((resolve, reject) => {
        aborted = () => reject(signals.find((one) => one.aborted)?.reason);
        for (const one of signals) one.addEventListener("abort", aborted);
        if (timeoutMs !== undefined) {
          const error = () => new MobulaError("GET_TIMEOUT", `what was waited for did not come within ${timeoutMs} ms; it may still come`);
          timer = setTimeout(() => reject(error()), timeoutMs);
        }
        stop = begin(resolve);
      });
    } finally {
      stop();
      clearTimeout(timer);
      for (const one of signals) one.removeEventListener("abort", aborted);
      goOn?.();
      if (--this.#waiting === 0 && !this.#told.work) this.#connection.socket.unref();
    }
  }

  // What the node says

  #handle(kind: FrameKind, payload: Uint8Array): void {
    switch (kind) {
      case FrameKind.RESULT:
        return this.#onResult(payload);
      case FrameKind.CREDIT: {
        const { bytes, count, itemBytes } = fromBinary(CreditSchema, payload);
        if (itemBytes) this.#told.itemCredit?.(Number(itemBytes));
        return this.#gate.grant(Number(bytes), Number(count));
      }
      case FrameKind.REPLY: {
        const reply = fromBinary(ReplySchema, payload);
        return this.#queries.get(reply.id)?.(reply);
      }
      case FrameKind.NOTICE:
        return this.#told.notice?.(fromBinary(NoticeSchema, payload));
      case FrameKind.SEGMENT_GONE:
        return this.shared.forget(fromBinary(SegmentGoneSchema, payload).segment);
      case FrameKind.COLLECT:
        return collectGarbage();
      case FrameKind.SEGMENT: {
        const { segment, nodeFd } = fromBinary(SegmentSchema, payload); // the descriptor beside it cannot be taken here
        return this.shared.tell(segment, nodeFd);
      }
      case FrameKind.GRANT: {
        const grant = fromBinary(GrantSchema, payload);
        const answer = this.#grants.get(grant.id);
        if (answer) answer(grant);
        else if (!grant.error) this.#giveBack(grant.segment); // it was withdrawn
        return;
      }
      case FrameKind.FREED: // only of what was written otherwise
      case FrameKind.GOODBYE: // the end of the connection follows
        return;
      default:
        if (!this.#told.work) throw new MobulaError("INTERNAL", `a frame of the unknown kind ${kind}`);
        return this.#told.work(kind, payload);
    }
  }

  #onResult(payload: Uint8Array): void {
    const { sequence, index, objectId, value } = decodeResult(payload);
    this.#results.taken += value.length;
    if (this.#results.granted - this.#results.taken <= RESULT_WINDOW / 2) {
      this.#results.granted = this.#results.taken + RESULT_WINDOW;
      this.#frames.send(FrameKind.CREDIT, toBinary(CreditSchema, create(CreditSchema, { bytes: BigInt(this.#results.granted) })));
    }
    let entry = sequence ? this.#pending.get(sequence) : this.#objects.get(keyOf(objectId, this.welcome.idRoot));
    if (!entry) return; // it was released meanwhile
    if (sequence) {
      const { others } = entry;
      if (index > 0) entry = others?.entry(index);
      if (!others || others.isLast(index)) this.#pending.delete(sequence);
      if (!entry) return;
    } else if (entry.asked === "ready" || value.length > 0) entry.asked = "";
    entry.submitted = false;
    entry.ready = true;
    if (value.length > 0) entry.value = value;
    entry.tell();
  }

  // The end

  get ended(): boolean {
    return this.#ended !== undefined;
  }

  /** Throws if the session has ended. */
  check(): void {
    if (this.#ended) throw this.#ended;
  }

  #end(reason: string): void {
    const [code, message, hint]: [ErrorCode, string, string] = this.#closing
      ? ["SESSION_CLOSED", "the session was closed by this program", "get the results that you need before you shut down"]
      : ["NODE_LOST", `the connection to the node (pid ${this.welcome.nodePid}) ended: ${reason}`, "its log says why; run the program again"];
    this.#ended = new MobulaError(code, message, { execution: "may have executed", hint });
    for (const entry of [...this.#objects.values()]) entry.tell();
    for (const answer of [...this.#queries.values(), ...this.#grants.values()]) answer(this.#ended);
    this.#gate.close();
    this.shared.close();
    this.#resolveClosed();
    this.#told.ended?.();
  }

  /** Ends the session in order, and with it a node of its own. What the workers have printed until then arrives first. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    if (!this.#ended) {
      this.#frames.finish(FrameKind.GOODBYE, toBinary(GoodbyeSchema, create(GoodbyeSchema, { reason: "closed by the client" })));
      this.#connection.socket.ref();
      const timer = setTimeout(() => this.#connection.socket.destroy(), END_MS);
      await this.#closed;
      clearTimeout(timer);
    }
    await this.#connection.ended();
  }
}

/** Returns the parts of a value unless it is an error, or a pickle. */
function readable(format: number, parts: Packed): Packed {
  if (format === ValueFormat.MSGPACK) return parts;
  if (format === ValueFormat.ERROR) throw fromErrorValue(fromBinary(ErrorValueSchema, parts.meta));
  throw new MobulaError("BAD_VALUE", "the value is a pickle, which only Python can read", {
    hint: "give the Python task or put that made it the option portable=True",
  });
}

/** Reads the node's answer to Hello, and throws what it refuses with. */
function welcomed(kind: FrameKind, payload: Uint8Array): Welcome {
  if (kind === FrameKind.WELCOME) return fromBinary(WelcomeSchema, payload);
  const refusal = kind === FrameKind.REFUSED ? fromBinary(RefusedSchema, payload).error : undefined;
  throw refusal ? fromErrorValue(refusal) : new MobulaError("UNAVAILABLE", "the other side is no node");
}

/** Has refs found that the program has dropped. Node.js has no function for that; its inspector, which needs no port, has one. */
function collectGarbage(): void {
  const inspector = new Inspector();
  inspector.connect();
  inspector.post("HeapProfiler.collectGarbage", () => setImmediate(() => inspector.disconnect())); // within its callback that never returns
}

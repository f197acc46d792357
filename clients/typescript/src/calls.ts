import { resolve } from "node:path";
import type { Entry, Others } from "./entry.js";
import { MobulaError } from "./errors.js";
import { Language, TemplateKind } from "./gen/mobula/v1/task_pb.js";
import { fullName, register } from "./modules.js";
import { type ActorOptions, encode as encodeOptions, type MethodOptions, nanoseconds, type TaskOptions } from "./options.js";
import { type ActorKind, type Held, heldBy, hold, packFor, Ref, use } from "./refs.js";
import { ARGS_BYTES, type Called, type Session } from "./session.js";
import { Items, Stream } from "./stream.js";
import { running } from "./task.js";
import { NO_TRACE, submitted } from "./tracing.js";
import type { Named } from "./values/write.js";
import { encodeValue, sizeOf } from "./wire.js";

const LARGE_BYTES = 64 << 10; // arguments of so many bytes become objects of their own where all together are too long

/** Any function or method. */
export type AnyFunction = (...args: never[]) => unknown;

/** What a list of parameters may be called with: the values, or refs to them. */
export type Arguments<A extends readonly unknown[]> = { [I in keyof A]: A[I] | Ref<A[I]> };

/** A function or a method that runs elsewhere. */
export interface Remote<F extends AnyFunction, O> {
  /**
   * Submits a call and returns a ref to its result at once. An argument that is a ref is handed on as its value, and the call starts when that is there.
   * It throws a MobulaError for arguments that cannot be sent; whatever else goes wrong shows when the result is got.
   */
  remote(...args: Arguments<Parameters<F>>): Ref<Awaited<ReturnType<F>>>;
  /**
   * Does that for a function that yields: a generator, whose items are read while it runs. The producer waits where the node has no more room for items that
   * nobody has read, or where the option `backpressure` says.
   */
  stream(...args: Arguments<Parameters<F>>): Stream<Yielded<ReturnType<F>>>;
  /** Returns the same for a function that returns a list of so many results, each of which gets a ref of its own. */
  options(options: O & { readonly numReturns: number }): RemoteSeveral<F, O>;
  /** Returns the same with more options. */
  options(options: O): Remote<F, O>;
}

/** What a function yields. */
export type Yielded<R> = R extends AsyncIterable<infer T> | Iterable<infer T> ? T : unknown;

/** A function with several results. */
export interface RemoteSeveral<F extends AnyFunction, O> {
  /** Submits a call and returns a ref to each of its results. */
  remote(...args: Arguments<Parameters<F>>): Refs<Awaited<ReturnType<F>>>;
  /** Returns the same with more options. */
  options(options: O): RemoteSeveral<F, O>;
}

type Refs<R> = R extends readonly unknown[] ? { -readonly [I in keyof R]: Ref<R[I]> } : Ref<unknown>[];

/** A class whose instances are actors. */
export interface ActorClass<C, A extends readonly unknown[]> {
  /** Has an actor made and returns its handle at once. It lives for as long as there is a handle. */
  remote(...args: Arguments<A>): Actor<C>;
  /** Returns the same with more options. */
  options(options: ActorOptions): ActorClass<C, A>;
}

/** The handle of an actor: it has the methods of the class, each with `remote` and `options`. */
export type Actor<C> = {
  readonly [K in keyof C as C[K] extends AnyFunction ? K : never]: C[K] extends AnyFunction ? Remote<C[K], MethodOptions> : never;
};

/**
 * Makes a function of this module remote: its calls run in worker processes, which import the module and look for the name. So this is called when the module is
 * loaded, and not within another function. What the module does beside that it does in the workers too, up to its `await init()`.
 */
export function remote<F extends AnyFunction>(name: string, code: F, options: TaskOptions = {}): Remote<F, TaskOptions> {
  if (/^class[\s{]/.test(String(code))) throw new MobulaError("INVALID_ARGUMENT", `${name} is a class: make it remote with mobula.actor`);
  const module = register(name, code);
  return remoteFunction({ name: (directory) => fullName(module, name, directory), language: Language.TYPESCRIPT }, options);
}

/** Makes a class of this module remote: its instances are actors, each in a process of its own. See `remote` for where it is called. */
export function actor<A extends readonly unknown[], C>(name: string, code: new (...args: A) => C, options: ActorOptions = {}): ActorClass<C, A> {
  const module = register(name, code as unknown as AnyFunction);
  return actorClass((directory) => fullName(module, name, directory), Language.TYPESCRIPT, options);
}

/**
 * Returns the function that a module of TypeScript or JavaScript exports, or registers with `remote`, under that name, without loading the module here. The
 * module is what one imports in the working directory, "./tools.js" or "package/tools", or the URL of a file: `import.meta.resolve("./tools.js")`.
 * `contract`, here and in the functions below, is for generated modules: what they believe of the function.
 */
export function typescriptFunction<F extends AnyFunction = (...args: unknown[]) => unknown>(
  module: string,
  name: string,
  contract = "",
): Remote<F, TaskOptions> {
  return remoteFunction({ name: (directory) => fullName(module, name, directory), language: Language.TYPESCRIPT, contract }, {});
}

/** Returns the class that a module of TypeScript or JavaScript exports, or registers with `actor`, under that name. See `typescriptFunction`. */
export function typescriptClass<C, A extends readonly unknown[] = unknown[]>(module: string, name: string, contract = ""): ActorClass<C, A> {
  return actorClass((directory) => fullName(module, name, directory), Language.TYPESCRIPT, {}, { contract });
}

/** Returns the function of that name in a module of Python. `F` is its type, as far as you care: `(xs: number[]) => number`. */
export function pythonFunction<F extends AnyFunction = (...args: unknown[]) => unknown>(
  module: string,
  name: string,
  contract = "",
): Remote<F, TaskOptions> {
  return remoteFunction({ name: () => `${module}.${name}`, language: Language.PYTHON, contract }, {});
}

/** Returns the class of that name in a module of Python. `C` has its methods, and `A` lists the parameters of its constructor. */
export function pythonClass<C, A extends readonly unknown[] = unknown[]>(module: string, name: string, contract = ""): ActorClass<C, A> {
  return actorClass(() => `${module}.${name}`, Language.PYTHON, {}, { contract });
}

/** Returns the function "import/path.Function" of Go, as mobula-gen has registered it in the program `executable`. */
export function goFunction<F extends AnyFunction = (...args: unknown[]) => unknown>(
  name: string,
  executable: string,
  contract = "",
): Remote<F, TaskOptions> {
  return remoteFunction({ name: () => name, language: Language.GO, executable: resolve(executable), contract }, {});
}

/** Returns the actor type "import/path.Type" of Go, which the function `maker` of its package makes: by default that of its name after "New". */
export function goActor<C, A extends readonly unknown[] = unknown[]>(
  name: string,
  executable: string,
  maker?: string,
  contract = "",
): ActorClass<C, A> {
  const dot = name.lastIndexOf(".") + 1;
  const made = name.slice(0, dot) + (maker ?? `New${name.slice(dot)}`);
  return actorClass(() => name, Language.GO, {}, { name: () => made, executable: resolve(executable), contract });
}

let current: Session | undefined;

/** Makes a session that of all later calls; undefined when the program has none. */
export function setSession(session: Session | undefined): void {
  current = session;
}

/** Returns the session in which the program calls. */
export function session(): Session {
  if (current) return current;
  throw new MobulaError("SESSION_CLOSED", "there is no node to call: await init() comes first", { execution: "not executed" });
}

function kindOf(className: string, language: Language): ActorKind {
  return { className, language, methods: new Map() };
}

/** Where the code of a function or a class is. Its name may depend on the directory in which workers start. */
interface Place {
  readonly name: (directory: string) => string;
  readonly language: Language;
  readonly executable?: string;
  /** What callers believe of it; see internal/contract. */
  readonly contract?: string;
}

/** Returns what a session is told of all calls of a kind, which is made when it is first asked for. */
function forSession(make: (directory: string) => Called): (session: Session) => Called {
  let made: { readonly session: Session; readonly called: Called } | undefined;
  return (session) => {
    if (made?.session !== session) made = { session, called: make(session.directory) };
    return made.called;
  };
}

function remoteFunction<F extends AnyFunction>(place: Place, options: TaskOptions): Remote<F, TaskOptions> {
  const { name, ...rest } = place;
  const shared = { ...rest, kind: TemplateKind.FUNCTION, portable: true };
  const [called, yielding] = [false, true].map((streaming) => {
    const rest = returns(options, streaming);
    return forSession((directory) => ({ ...shared, name: name(directoryOf(options, directory)), ...rest }) as Called);
  }) as [Template, Template];
  return remoteOf(
    (args, streams) => {
      const s = session();
      return call(s, (streams ? yielding : called)(s), args, options, streams);
    },
    (more) => remoteFunction(place, { ...options, ...more }),
  );
}

/** Returns where a process of a call starts: its module is found from there. */
function directoryOf({ workingDir }: TaskOptions | ActorOptions, directory: string): string {
  return workingDir === undefined ? directory : resolve(workingDir);
}

type Template = (session: Session) => Called;

/** Returns what a template says of the results, with its options. */
function returns(options: TaskOptions & MethodOptions, streaming: boolean): Pick<Called, "numReturns" | "options"> {
  return {
    numReturns: streaming ? 1 : (options.numReturns ?? 1),
    options: { ...encodeOptions(options), ...(streaming ? { streaming } : {}) },
  } as Called;
}

/** Submits a call, and returns its ref, its refs or its stream. */
export type Submit = (args: readonly unknown[], streams: boolean) => unknown;

const SUBMIT = Symbol("submit");

/** Returns how a function or a method is called by who has its arguments as a list already. */
export function submitOf(remote: object): Submit {
  return (remote as { [SUBMIT]: Submit })[SUBMIT];
}

/** Stands behind the arguments of a call of Python, and says that the last ones go by these names. */
export class Keywords {
  readonly names: readonly string[];

  constructor(names: readonly string[]) {
    this.names = names;
  }
}

/** Returns a function or a method by how it is called. */
function remoteOf<F extends AnyFunction, O>(make: Submit, options: (more: O) => unknown): Remote<F, O> {
  return {
    remote: (...args: unknown[]) => make(args, false),
    stream: (...args: unknown[]) => make(args, true),
    options,
    [SUBMIT]: make,
  } as unknown as Remote<F, O>;
}

function actorClass<C, A extends readonly unknown[]>(
  className: Place["name"],
  language: Language,
  options: ActorOptions,
  maker?: Partial<Omit<Place, "language">>,
): ActorClass<C, A> {
  const { name = className, ...rest } = maker ?? {};
  const shared = { ...rest, language, kind: TemplateKind.ACTOR, numReturns: 1, portable: true, options: encodeOptions(options) } as Called;
  const called = forSession((session) => {
    const directory = directoryOf(options, session);
    return { ...shared, name: name(directory), class: className(directory) };
  });
  const kinds = new WeakMap<Called, ActorKind>();
  return {
    remote: (...args) => {
      const s = session();
      const template = called(s);
      let kind = kinds.get(template);
      if (!kind) {
        kind = kindOf(template.class ?? "", language);
        kinds.set(template, kind);
      }
      return actorHandle({ ...submit(s, template, args, {}), actor: kind });
    },
    options: (more) => actorClass(className, language, { ...options, ...more }, maker),
  };
}

/** Returns the handle of an actor, which has whatever method it is asked for. */
export function actorHandle<C>(held: Held & { readonly actor: ActorKind }): Actor<C> {
  const methods = new Map<string, Remote<AnyFunction, MethodOptions>>();
  const handle: object = new Proxy(Object.freeze({}), {
    get: (_, name) => {
      if (typeof name !== "string" || name === "then" || name === "toJSON") return undefined; // an await, or a print, asks for these
      const method = methods.get(name) ?? remoteMethod(handle, name, {});
      methods.set(name, method);
      return method;
    },
  });
  hold(handle, held);
  return handle as Actor<C>;
}

/** Returns a method, which keeps the handle of its actor. */
function remoteMethod(handle: object, name: string, options: MethodOptions): Remote<AnyFunction, MethodOptions> {
  const { session, entry, actor } = heldBy(handle) as Held & { actor: ActorKind };
  const { signal: _signal, timeoutMs: _timeoutMs, ...shared } = options;
  const template = (streaming: boolean) => {
    const key = `${name} ${streaming} ${JSON.stringify(shared)}`;
    let called = actor.methods.get(key);
    if (!called) {
      const { className, language } = actor;
      const kind = TemplateKind.METHOD;
      const contract = actor.contract?.(name) ?? "";
      called = { name: `${className}.${name}`, language, class: className, kind, contract, portable: true, ...returns(options, streaming) } as Called;
      actor.methods.set(key, called);
    }
    return called;
  };
  const called = template(false);
  return remoteOf(
    (args, streams) => {
      heldBy(handle); // keeps it
      return call(session, streams ? template(true) : called, args, options, streams, entry);
    },
    (more) => remoteMethod(handle, name, { ...options, ...more }),
  );
}

/** Submits a call and returns what stands for its results. */
function call(session: Session, called: Called, args: readonly unknown[], options: MethodOptions, streams: boolean, actor?: Entry): unknown {
  if (streams) {
    let items: Items | undefined;
    const others = (stream: Entry) => {
      items = new Items(session, stream);
      return items;
    };
    const held = submit(session, called, args, options, actor, others);
    return new Stream(held, items as Items, found);
  }
  const count = called.numReturns ?? 1;
  if (count === 1) return new Ref(submit(session, called, args, options, actor));
  const entries: Entry[] = [];
  const others = (first: Entry) => {
    entries.push(first);
    for (let i = 1; i < count; i++) entries.push(session.result(first, i));
    for (const entry of entries) entry.submitted = true;
    let left = count;
    return { entry: (index: number) => entries[index], isLast: () => --left === 0 };
  };
  submit(session, called, args, options, actor, others);
  return entries.map((entry) => new Ref({ session, entry }));
}

/** Submits a call, of a method of the actor if there is one. */
function submit(
  session: Session,
  called: Called,
  args: readonly unknown[],
  { signal, timeoutMs }: MethodOptions,
  actor?: Entry,
  others?: (first: Entry) => Others,
): Held {
  signal?.throwIfAborted();
  session.admit();
  const uses: Entry[] = actor ? [actor] : [];
  const refArgs: { position: number; objectId: Uint8Array }[] = [];
  const last = args.at(-1);
  const keywords = last instanceof Keywords ? last.names : undefined;
  const values = (keywords ? args.slice(0, -1) : args).map((arg, position) => {
    if (!(arg instanceof Ref)) return arg;
    const entry = use(session, heldBy(arg));
    uses.push(entry);
    refArgs.push({ position, objectId: entry.id });
    return null;
  });
  let { packed, uses: inside } = packFor(session, values, "args");
  const put: Entry[] = [];
  if (sizeOf(packed) > ARGS_BYTES) {
    for (const [position, value] of values.entries()) {
      const one = packFor(session, value, `args[${position}]`);
      if (sizeOf(one.packed) <= LARGE_BYTES) continue;
      const entry = session.putLarge(one.packed, one.uses);
      refArgs.push({ position, objectId: entry.id });
      put.push(entry);
      values[position] = null;
    }
    ({ packed, uses: inside } = packFor(session, values, "args"));
  }
  const call = {
    args: encodeValue(packed),
    refArgs,
    keywords,
    timeoutNs: nanoseconds(timeoutMs),
    actor: actor?.id,
    trace: submitted(called.name ?? "", running()?.trace ?? NO_TRACE),
  };
  const entry = session.submit(called, call, inside.length + put.length > 0 ? [...uses, ...inside, ...put] : uses, others);
  for (const one of put) session.release(one); // the call holds them
  if (signal) {
    const cancel = () => session.cancel(entry, false, false);
    signal.addEventListener("abort", cancel, { once: true });
    entry.watch(() => signal.removeEventListener("abort", cancel));
  }
  return { session, entry, read: undefined }; // a typed stub sets it, and adding a property would cost an allocation
}

/** Returns the program's object for a ref or an actor that was found in a value. */
export function found(session: Session, { id, className }: Named): unknown {
  const entry = session.refer(id);
  // Whatever the language of an actor is, its process knows its methods.
  return className === undefined ? new Ref({ session, entry }) : actorHandle({ session, entry, actor: kindOf(className, Language.PYTHON) });
}

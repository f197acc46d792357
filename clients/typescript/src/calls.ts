import { resolve } from "node:path";
import { recordCall } from "./chains.js";
import { descriptionOf } from "./declared.js";
import type { Entry, ResultSink } from "./entry.js";
import { MobulaError } from "./errors.js";
import { Language, TemplateKind } from "./gen/mobula/v1/task_pb.js";
import { fullName, register } from "./modules.js";
import {
  type ActorOptions,
  encode as encodeOptions,
  type MethodOptions,
  nanoseconds,
  type TaskOptions,
} from "./options.js";
import { placeholderSession } from "./placeholder-session.js";
import { type ActorKind, currentSession, getValue, type Held, heldBy, hold, packFor, Ref, use } from "./refs.js";
import { ARGS_BYTES, type Session, type TemplateInit } from "./session.js";
import type { StoredArgument } from "./stored-arguments.js";
import { Items, Stream } from "./stream.js";
import { loading, running, watchLoss } from "./task.js";
import { NO_TRACE, submitted } from "./tracing.js";
import { type Named, pack, packPortable } from "./values/write.js";
import { encodeValue, sizeOf } from "./wire.js";

// If all arguments together are too long, each argument above this size becomes an object.
const LARGE_BYTES = 64 << 10; // limits.md: typescriptLargeArgument

/** Any function or method. */
export type AnyFunction = (...args: never[]) => unknown;

/** The arguments for a list of parameters: each is a value or a ref to one. */
export type Arguments<A extends readonly unknown[]> = { [I in keyof A]: A[I] | Ref<A[I]> };

/**
 * The arguments of a function. Without the spread, early versions of TypeScript 5 do not see that they are an array.
 */
type ArgumentsOf<F extends AnyFunction> = Arguments<[...Parameters<F>]>;

/** The type of `call`. It is declared as a method, so that its parameters are compared like those of `remote`. */
type Call<F extends AnyFunction> = { call(...args: ArgumentsOf<F>): Promise<Awaited<ReturnType<F>>> }["call"];

interface OptionalCall {
  /**
   * Submits a call and returns a promise of its value, or of the list of its results if there are several. The promise
   * rejects with every error, including that of an argument that cannot be sent.
   */
  call?: unknown;
}

/**
 * The method `call`. A fake that was written before that method existed must compile without it, so it is optional. A
 * program must also be able to use it without a check, so its type must not include undefined. A mapped type adds
 * undefined to an optional property unless the property's type mentions void. The second alternative has no other use.
 */
// biome-ignore lint/suspicious/noConfusingVoidType: an intersection with undefined would be never
type Callable<F extends AnyFunction> = { [K in keyof OptionalCall]: Call<F> | (Call<F> & void) };

/** A function or a method that runs in another process. */
export interface Remote<F extends AnyFunction, O> extends Callable<F> {
  /**
   * Submits a call and immediately returns a ref to its result. A ref argument is replaced by its value, and the call
   * starts when that value is ready. It throws a MobulaError for arguments that cannot be sent. Every other error is
   * reported by `get`.
   */
  remote(...args: ArgumentsOf<F>): Ref<Awaited<ReturnType<F>>>;
  /**
   * Submits a call of a generator, whose items can be read while it runs. The generator waits when the node has no more
   * room for unread items, or when it reaches the limit of the option `backpressure`.
   */
  stream(...args: ArgumentsOf<F>): Stream<Yielded<ReturnType<F>>>;
  /** Returns a copy for a function that returns a list of `numReturns` results. Each result gets its own ref. */
  options(options: O & { readonly numReturns: number }): RemoteSeveral<F, O>;
  /** Returns a copy with additional options. */
  options(options: O): Remote<F, O>;
}

/** The type of the items that a function yields. */
export type Yielded<R> = R extends AsyncIterable<infer T> | Iterable<infer T> ? T : unknown;

/** A function with several results. */
export interface RemoteSeveral<F extends AnyFunction, O> extends Callable<F> {
  /** Submits a call and returns a ref to each of its results. */
  remote(...args: ArgumentsOf<F>): Refs<Awaited<ReturnType<F>>>;
  /** Returns a copy with additional options. */
  options(options: O): RemoteSeveral<F, O>;
}

type Refs<R> = R extends readonly unknown[] ? { -readonly [I in keyof R]: Ref<R[I]> } : Ref<unknown>[];

/** A class whose instances are actors. */
export interface ActorClass<C, A extends readonly unknown[]> {
  /** Creates an actor and immediately returns its handle. The actor lives for as long as a handle exists. */
  remote(...args: Arguments<A>): Actor<C>;
  /** Returns a copy with additional options. */
  options(options: ActorOptions): ActorClass<C, A>;
}

/** The handle of an actor: it has the methods of the class, each with `call`, `remote`, `stream` and `options`. */
export type Actor<C> = {
  readonly [K in keyof C as C[K] extends AnyFunction ? Exclude<K, symbol> : never]: C[K] extends AnyFunction
    ? Remote<C[K], MethodOptions>
    : never;
};

/**
 * Makes a function of this module remote. Its calls run in worker processes, which import the module and look up the
 * name. So call `remote` at the top level of the module, and not inside another function. The rest of the module runs
 * in the workers too: up to its `await init()`, or up to its first wait for a result if `remote` comes after `init`. It
 * throws if the module already has another function of that name.
 */
export function remote<F extends AnyFunction>(
  name: string,
  code: F,
  options: TaskOptions = {},
): Remote<F, TaskOptions> {
  if (/^class[\s{]/.test(String(code)))
    throw new MobulaError("INVALID_ARGUMENT", `${name} is a class: make it remote with mobula.actor`);
  const module = register(name, code, remote);
  return remoteFunction(
    { name: (directory) => fullName(module, name, directory), language: Language.TYPESCRIPT },
    options,
  );
}

/**
 * Makes a class of this module remote: its instances are actors, each in its own process. Call it at the top level of
 * the module, like `remote`.
 */
export function actor<A extends readonly unknown[], C>(
  name: string,
  code: new (...args: A) => C,
  options: ActorOptions = {},
): ActorClass<C, A> {
  const module = register(name, code as unknown as AnyFunction, actor);
  return actorClass((directory) => fullName(module, name, directory), Language.TYPESCRIPT, options);
}

/**
 * Returns the function that a TypeScript or JavaScript module exports, or registers with `remote`, under that name.
 * This process does not load the module. `module` is an import specifier relative to the working directory
 * ("./tools.js" or "package/tools"), or a file URL such as `import.meta.resolve("./tools.js")`. Here and in the
 * functions below, `contract` is for generated modules: it is the signature that they expect.
 */
export function typescriptFunction<F extends AnyFunction = (...args: unknown[]) => unknown>(
  module: string,
  name: string,
  contract = "",
): Remote<F, TaskOptions> {
  return remoteFunction(
    { name: (directory) => fullName(module, name, directory), language: Language.TYPESCRIPT, contract },
    {},
  );
}

/**
 * Returns the class that a TypeScript or JavaScript module exports, or registers with `actor`, under that name. See
 * `typescriptFunction`.
 */
export function typescriptClass<C, A extends readonly unknown[] = unknown[]>(
  module: string,
  name: string,
  contract = "",
): ActorClass<C, A> {
  return actorClass((directory) => fullName(module, name, directory), Language.TYPESCRIPT, {}, { contract });
}

/** Returns the function of that name in a Python module. `F` optionally gives its type: `(xs: number[]) => number`. */
export function pythonFunction<F extends AnyFunction = (...args: unknown[]) => unknown>(
  module: string,
  name: string,
  contract = "",
): Remote<F, TaskOptions> {
  return remoteFunction({ name: () => `${module}.${name}`, language: Language.PYTHON, contract }, {});
}

/**
 * Returns the class of that name in a Python module. `C` has its methods, and `A` lists the parameters of its
 * constructor.
 */
export function pythonClass<C, A extends readonly unknown[] = unknown[]>(
  module: string,
  name: string,
  contract = "",
): ActorClass<C, A> {
  return actorClass(() => `${module}.${name}`, Language.PYTHON, {}, { contract });
}

/** Returns the Go function "import/path.Function", which mobula-gen has registered in the program `executable`. */
export function goFunction<F extends AnyFunction = (...args: unknown[]) => unknown>(
  name: string,
  executable: string,
  contract = "",
): Remote<F, TaskOptions> {
  return remoteFunction({ name: () => name, language: Language.GO, executable: resolve(executable), contract }, {});
}

/**
 * Returns the Go actor type "import/path.Type". `maker` names its constructor in the same package; the default is
 * "NewType".
 */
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

/** Sets the session for all later calls, or undefined if the program has none. */
export function setSession(session: Session | undefined): void {
  current = session;
}

/** Returns the program's session. */
export function session(): Session {
  const load = loading();
  if (current) return load?.hasCalledInit ? placeholderSession(load, current) : current;
  throw new MobulaError("SESSION_CLOSED", "this program is not connected to a node: await init() first", {
    execution: "not executed",
  });
}

function kindOf(className: string, language: Language): ActorKind {
  return { className, language, methods: new Map() };
}

/** Where the code of a function or a class is. Its name may depend on the directory in which workers start. */
interface Place {
  readonly name: (directory: string) => string;
  readonly language: Language;
  readonly executable?: string;
  /** The signature that callers expect; see internal/contract. */
  readonly contract?: string;
}

/** Returns a function that gives the template for a session. The template is built on first use. */
function forSession(make: (directory: string) => TemplateInit): (session: Session) => TemplateInit {
  let made: { readonly session: Session; readonly template: TemplateInit } | undefined;
  return (session) => {
    if (made?.session !== session) made = { session, template: make(session.directory) };
    return made.template;
  };
}

function remoteFunction<F extends AnyFunction>(place: Place, options: TaskOptions): Remote<F, TaskOptions> {
  const { name, ...rest } = place;
  const shared = { ...rest, kind: TemplateKind.FUNCTION, portable: true };
  const [plainTemplate, streamTemplate] = [false, true].map((streaming) => {
    const rest = returns(options, streaming);
    return forSession(
      (directory) => ({ ...shared, name: name(directoryOf(options, directory)), ...rest }) as TemplateInit,
    );
  }) as [TemplateFactory, TemplateFactory];
  return remoteOf(
    (args, streams) => {
      const s = session();
      return call(s, (streams ? streamTemplate : plainTemplate)(s), args, options, streams);
    },
    (more) => remoteFunction(place, { ...options, ...more }),
  );
}

/** Returns the directory in which the call's worker starts. The module is resolved from there. */
function directoryOf({ workingDir }: TaskOptions | ActorOptions, directory: string): string {
  return workingDir === undefined ? directory : resolve(workingDir);
}

type TemplateFactory = (session: Session) => TemplateInit;

/** Returns the fields of a template that describe its results and its options. */
function returns(
  options: TaskOptions & MethodOptions,
  streaming: boolean,
): Pick<TemplateInit, "numReturns" | "options"> {
  return {
    numReturns: streaming ? 1 : (options.numReturns ?? 1),
    options: { ...encodeOptions(options), ...(streaming ? { streaming } : {}) },
  } as TemplateInit;
}

/** Submits a call, and returns its ref, its refs or its stream. */
export type Submit = (args: readonly unknown[], streams: boolean) => unknown;

const SUBMIT = Symbol("submit");

/**
 * Returns the submit function of a remote function or method, for callers that already have the arguments as a list.
 */
export function submitOf(remote: object): Submit {
  return (remote as { [SUBMIT]: Submit })[SUBMIT];
}

/** Follows the arguments of a Python call, and passes the last arguments by these names. */
export class Keywords {
  readonly names: readonly string[];

  constructor(names: readonly string[]) {
    this.names = names;
  }
}

/** Waits for the value of a call's ref, or for the values of its refs. */
export function valuesOf(refs: unknown): Promise<unknown> {
  return Array.isArray(refs) ? Promise.all(refs.map(valuesOf)) : getValue(heldBy(refs as object), {}, found);
}

/** Builds a remote function or method from its submit function. */
function remoteOf<F extends AnyFunction, O>(make: Submit, options: (more: O) => unknown): Remote<F, O> {
  return {
    call: async (...args: unknown[]) => valuesOf(make(args, false)),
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
  const shared = {
    ...rest,
    language,
    kind: TemplateKind.ACTOR,
    numReturns: 1,
    portable: true,
    options: encodeOptions(options),
  } as TemplateInit;
  const templateFor = forSession((session) => {
    const directory = directoryOf(options, session);
    return { ...shared, name: name(directory), class: className(directory) };
  });
  const kinds = new WeakMap<TemplateInit, ActorKind>();
  return {
    remote: (...args) => {
      const s = session();
      const template = templateFor(s);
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

/** Returns the handle of an actor. The handle is a proxy that has a method of any name. */
export function actorHandle<C>(held: Held & { readonly actor: ActorKind }): Actor<C> {
  const methods = new Map<string, Remote<AnyFunction, MethodOptions>>();
  const handle: object = new Proxy(Object.freeze({}), {
    get: (_, name) => {
      // await and JSON.stringify look for these
      if (typeof name !== "string" || name === "then" || name === "toJSON") return undefined;
      const method = methods.get(name) ?? remoteMethod(handle, name, {});
      methods.set(name, method);
      return method;
    },
  });
  hold(handle, held);
  return handle as Actor<C>;
}

/** Returns a method of an actor. The method keeps the actor's handle alive. */
function remoteMethod(handle: object, name: string, options: MethodOptions): Remote<AnyFunction, MethodOptions> {
  const { actor } = heldBy(handle) as Held & { actor: ActorKind };
  const { signal: _signal, timeoutMs: _timeoutMs, ...shared } = options;
  const templateFor = (streaming: boolean) => {
    const key = `${name} ${streaming} ${JSON.stringify(shared)}`;
    let template = actor.methods.get(key);
    if (!template) {
      const { className, language } = actor;
      const kind = TemplateKind.METHOD;
      const contract = actor.contract?.(name) ?? "";
      template = {
        name: `${className}.${name}`,
        language,
        class: className,
        kind,
        contract,
        portable: true,
        ...returns(options, streaming),
      } as TemplateInit;
      actor.methods.set(key, template);
    }
    return template;
  };
  const template = templateFor(false);
  return remoteOf(
    (args, streams) => {
      const held = heldBy(handle); // keeps the handle alive
      const session = currentSession(held);
      return call(session, streams ? templateFor(true) : template, args, options, streams, use(session, held));
    },
    (more) => remoteMethod(handle, name, { ...options, ...more }),
  );
}

/** Submits a call and returns its ref, its refs or its stream. */
function call(
  session: Session,
  template: TemplateInit,
  args: readonly unknown[],
  options: MethodOptions,
  streams: boolean,
  actor?: Entry,
): unknown {
  if (streams) {
    let items: Items | undefined;
    const makeSink = (stream: Entry) => {
      items = new Items(session, stream);
      return items;
    };
    const held = submit(session, template, args, options, actor, makeSink);
    return new Stream(held, items as Items, found);
  }
  const count = template.numReturns ?? 1;
  if (count === 1) return new Ref(submit(session, template, args, options, actor));
  const entries: Entry[] = [];
  const makeSink = (first: Entry) => {
    entries.push(first);
    for (let i = 1; i < count; i++) entries.push(session.result(first, i));
    for (const entry of entries) entry.submitted = true;
    let left = count;
    return { entry: (index: number) => entries[index], isLast: () => --left === 0 };
  };
  submit(session, template, args, options, actor, makeSink);
  return entries.map((entry) => new Ref({ session, entry }));
}

/** Submits a call. If `actor` is set, it is a method call on that actor. */
function submit(
  session: Session,
  template: TemplateInit,
  args: readonly unknown[],
  { signal, timeoutMs }: MethodOptions,
  actor?: Entry,
  makeSink?: (first: Entry) => ResultSink,
): Held {
  signal?.throwIfAborted();
  session.admit();
  const uses: Entry[] = actor ? [actor] : [];
  const refArgs: { position: number; objectId: Uint8Array }[] = [];
  const last = args.at(-1);
  const keywords = last instanceof Keywords ? last.names : undefined;
  // The language of an actor that was found in a value is unknown, but only the names of TypeScript classes have a "#".
  const write = template.language === Language.TYPESCRIPT || template.class?.includes("#") ? pack : packPortable;
  const values = (keywords ? args.slice(0, -1) : args).map((arg, position) => {
    if (!(arg instanceof Ref)) return arg;
    const entry = use(session, heldBy(arg));
    uses.push(entry);
    refArgs.push({ position, objectId: entry.id });
    return write === pack ? descriptionOf(heldBy(arg).read) : null;
  });
  let { packed, uses: inside } = packFor(session, values, "args", write);
  const put: Entry[] = [];
  let shared: StoredArgument[] | undefined;
  if (sizeOf(packed) > ARGS_BYTES) {
    shared = [];
    for (const [position, value] of values.entries()) {
      const one = packFor(session, value, `args[${position}]`, write);
      if (sizeOf(one.packed) <= LARGE_BYTES) continue;
      const isInline = sizeOf(one.packed) <= (session.welcome.limits?.inlineBytes ?? 0);
      const stored = isInline ? undefined : session.storedArguments.put(one.packed, one.uses);
      if (stored) shared.push(stored);
      const entry = stored?.entry ?? session.putLarge(one.packed, one.uses);
      refArgs.push({ position, objectId: entry.id });
      put.push(entry);
      values[position] = null;
    }
    ({ packed, uses: inside } = packFor(session, values, "args", write));
  }
  const call = {
    args: encodeValue(packed),
    refArgs,
    keywords,
    timeoutNs: nanoseconds(timeoutMs),
    actor: actor?.id,
    trace: submitted(template.name ?? "", running()?.trace ?? NO_TRACE),
  };
  const needs = inside.length + put.length > 0 ? [...uses, ...inside, ...put] : uses;
  const entry = session.submit(template, call, needs, makeSink);
  if (template.kind !== TemplateKind.ACTOR) recordCall(session, entry, needs);
  else session.unread.ignore(entry); // the node reports a failed constructor
  if (shared?.length) session.storedArguments.submitted(entry, shared);
  for (const one of put) session.release(one); // the call holds them
  if (signal) {
    const hasLost = watchLoss();
    const cancel = () => {
      if (!hasLost()) session.cancel(entry, false, false);
    };
    signal.addEventListener("abort", cancel, { once: true });
    entry.watch(() => {
      // each item of a stream also notifies the watchers
      if (entry.ready || session.ended) signal.removeEventListener("abort", cancel);
    });
  }
  return { session, entry, read: undefined }; // a typed stub sets it, and adding a property would cost an allocation
}

/** Returns the program's object for a ref or an actor that was found in a value. */
export function found(session: Session, { id, className }: Named): unknown {
  const entry = session.refer(id);
  // Whatever the language of an actor is, its process knows its methods.
  return className === undefined
    ? new Ref({ session, entry })
    : actorHandle({ session, entry, actor: kindOf(className, Language.PYTHON) });
}

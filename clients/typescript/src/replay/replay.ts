import { resolve } from "node:path";
import { pathToFileURL } from "node:url";

import type { AnyFunction } from "../calls.js";
import { MobulaError } from "../errors.js";
import { programFile } from "../launch.js";
import { lookUp } from "../modules.js";
import { invalid, warnOfUnknown } from "../options.js";
import { requireFrom } from "../package-files.js";
import { ConfiguredSetup, checkSetup } from "../setup.js";
import { noteReplay, type Running, runWithin } from "../task.js";
import { NO_TRACE } from "../tracing.js";
import { unpack } from "../values/read.js";
import { resolveAt, withKeywords } from "../worker/arguments.js";
import { converterOf } from "../worker/contracts.js";
import type { Finder } from "../worker/find.js";
import { WorkerSetup } from "../worker/setup.js";
import { isCompatible, signatureOf } from "./signature.js";
import { readTask, type SavedTask } from "./task-file.js";

/** Options of `replay`. */
export interface ReplayOptions {
  /** The function to call. By default the task's module is imported from the working directory, as in a worker. */
  readonly function?: AnyFunction;
  /** The set-up that the task needs. It runs in this process before the task, and is torn down afterwards. */
  readonly setup?: ConfiguredSetup;
}

// It is kept, because a second import of a module that is paused at `init` would never finish.
let finder: Finder | undefined;

/**
 * Runs a failed task again in this process, where a debugger can stop it. Workers save failed tasks if
 * MOBULA_SAVE_FAILED_TASKS names a directory, and the `hint` of the task's error then names the file. It resolves to
 * the function's result, or to the items of a generator, and rejects with what the function throws. If the file is
 * damaged or the function has other parameters, it rejects with INVALID_ARGUMENT.
 */
export async function replay(path: string | URL, options: ReplayOptions = {}): Promise<unknown> {
  warnOfUnknown("replay", options, ["function", "setup"]);
  checkSetup(options.setup);
  const saved = readTask(path);
  const { language, function: name, signature } = saved;
  if (language !== "TypeScript") throw invalid(`${name} is a ${language} function: replay it in a ${language} program`);
  noteReplay();
  const code = options.function ?? (await find(name));
  if (!isCompatible(signature, signatureOf(code))) {
    throw invalid(`the signature of ${name} was ${signature} when the task was saved, but is now ${signatureOf(code)}`);
  }
  const args = argumentsOf(saved);
  const task = taskOf(saved);
  const run = async () => collect(await code(...(args as never[])));
  if (!options.setup) return runWithin(task, run);
  const setup = new WorkerSetup(ConfiguredSetup.encode(options.setup, process.cwd()), find);
  await setup.ready();
  return runWithin(task, () => setup.around(task.context, run)).finally(() => setup.tearDown());
}

async function find(fullName: string): Promise<AnyFunction> {
  const at = fullName.lastIndexOf("#");
  const file = resolve(fullName.slice(0, at));
  const registered = lookUp(file, fullName.slice(at + 1));
  if (registered) return registered;
  if (file === programFile()) {
    const hint = "call replay() after remote(), or pass the option `function`";
    throw new MobulaError("NOT_FOUND", `this program has not registered ${fullName}`, {
      execution: "not executed",
      hint,
    });
  }
  const finding = await import("../worker/find.js"); // only workers need it otherwise
  finder ??= new finding.Finder(
    (specifier) => import(/* webpackIgnore: true */ /* @vite-ignore */ locate(specifier)),
    "",
    new Map(),
  );
  return finder.find(fullName);
}

/** Finds a package from the working directory. If `require` cannot find it, it is looked up from this package. */
function locate(specifier: string): string {
  try {
    return pathToFileURL(requireFrom(`${process.cwd()}/`).resolve(specifier)).href;
  } catch {
    return specifier;
  }
}

function argumentsOf({ values, positions, keywords, schema, function: name }: SavedTask): unknown[] {
  const [list, ...resolved] = values.map((value) => unpack(value, () => undefined)); // a saved value has no refs
  for (const [i, position] of positions.entries()) resolveAt(list as unknown[], position, resolved[i]);
  const args = withKeywords(list as unknown[], keywords);
  converterOf(schema, name.slice(name.lastIndexOf("#") + 1))(args);
  return args;
}

function taskOf({ task, attempt, function: name }: SavedTask): Running {
  return {
    context: { id: task, attempt, function: name, gpuIds: [], signal: new AbortController().signal },
    number: Uint8Array.of(0), // its calls have no parent
    trace: NO_TRACE,
    waits: () => () => {},
    exitActor: () => false,
  };
}

/** Runs a generator to its end, and returns its items. It returns any other value unchanged. */
async function collect(value: unknown): Promise<unknown> {
  if (
    typeof value !== "object" ||
    !value ||
    !(Symbol.asyncIterator in value || (Symbol.iterator in value && "next" in value))
  )
    return value;
  const items: unknown[] = [];
  for await (const item of value as AsyncIterable<unknown>) items.push(item);
  return items;
}

// The classes of errors that keep their types between TypeScript processes.

/** A class of errors. Its constructor may have any parameters. */
export type ErrorClass = abstract new (...args: never[]) => Error;

/** Keeps these names apart from the names that Go and Python register. */
const PREFIX = "typescript:";

const classes = new Map<string, ErrorClass>([[`${PREFIX}AggregateError`, AggregateError]]);
const names = new WeakMap<object, string>([[AggregateError.prototype, `${PREFIX}AggregateError`]]); // by prototype

/**
 * Makes the errors of a class keep that class when a task throws, takes or returns them. Call it at the top level of a
 * module that both sides import. A received error has the message, the fields and the causes of the original. Its
 * constructor is not called, so it has no private fields. `name` must be unique in the program. Pass it if the class's
 * own name is not unique, or if a minifier changes it.
 */
export function registerError(type: ErrorClass, name: string = type?.name): void {
  if (!(type?.prototype instanceof Error)) throw new TypeError("registerError takes a class that extends Error");
  if (typeof name !== "string" || name === "")
    throw new TypeError("registerError needs a name for a class that has none");
  const known = classes.get(PREFIX + name);
  // A development server evaluates a module several times, so a repeated name cannot be refused.
  if (known && String(known) !== String(type)) {
    process.emitWarning(
      `another error class is already registered as ${name}, and is replaced: pass registerError a unique name`,
    );
  }
  classes.set(PREFIX + name, type);
  names.set(type.prototype, PREFIX + name);
}

/** Returns the name that `registerError` was given for exactly the class with this prototype. */
export function givenName(prototype: object): string | undefined {
  return names.get(prototype)?.slice(PREFIX.length);
}

/** Returns the registered name of an error's class, or of its nearest registered base class. */
export function registeredName(error: object): string | undefined {
  for (let type = Object.getPrototypeOf(error) as object | null; type; type = Object.getPrototypeOf(type)) {
    const name = names.get(type);
    if (name) return name;
  }
  return undefined;
}

/**
 * Creates an error of the class that is registered under a name, without calling its constructor. It returns undefined
 * if there is no such class.
 */
export function registeredError(registered: string | undefined, name: string, message: string): Error | undefined {
  const type = classes.get(registered ?? "");
  if (!type) return undefined;
  const error = Reflect.construct(Error, [message], type) as Error;
  if (error.name !== name) setHidden(error, "name", name);
  error.stack = `${name}: ${message}`; // the local stack says nothing about where it was thrown
  return error;
}

/** Sets a property that is not enumerable, as the constructors of errors do. */
export function setHidden(error: Error, name: string, value: unknown): void {
  Object.defineProperty(error, name, { value, enumerable: false, writable: true, configurable: true });
}

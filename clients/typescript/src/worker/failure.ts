import { pathToFileURL } from "node:url";
import { inspect } from "node:util";

import { create, toBinary } from "@bufbuild/protobuf";

import { givenName, registeredName } from "../error-classes.js";
import { MobulaError, RemoteError, TaskError } from "../errors.js";
import {
  ErrorKind,
  type ErrorLink,
  ErrorLinkSchema,
  ErrorReason,
  type ErrorValue,
  ErrorValueSchema,
  Execution,
  ValueFormat,
  ValueSchema,
} from "../gen/mobula/v1/value_pb.js";
import { receivedAs } from "../known-errors.js";
import { PACKAGE_DIRECTORY } from "../package-files.js";
import { ownCause } from "../received-aggregates.js";
import { FIELDS_BYTES, packErrorFields } from "../values/error-fields.js";
import type { Execute } from "./messages.js";

const TEXT_CHARACTERS = 16 << 10; // of a text or a stack: at most 64 KiB
const LINKS = 32;
const UNREADABLE = "something was thrown that cannot be read";
const HERE = `${PACKAGE_DIRECTORY}/worker/`;
const HERE_AS_URL = pathToFileURL(HERE).href;

/** Encodes what a task has thrown. `ran` says whether code of the user had begun. */
export function encodeFailure(thrown: unknown, name: string, execute: Execute, ran: boolean, hint = ""): Uint8Array {
  const refusal = !ran && isError(thrown) && thrown instanceof MobulaError && !(thrown instanceof TaskError);
  const error = create(ErrorValueSchema, {
    kind: refusal ? ErrorKind[thrown.code as keyof typeof ErrorKind] : ErrorKind.TASK_FAILED,
    message: clip(refusal ? thrown.message : describe(thrown)),
    execution: ran ? Execution.FAILED : Execution.NOT_EXECUTED,
    function: name,
    taskId: execute.taskId,
    attempt: execute.attempt,
    pid: process.pid,
    stack: clip(isError(thrown) && !refusal ? (attempt(() => stackOf(thrown)) ?? "") : ""),
    hint: refusal ? thrown.hint : hint,
    chain: refusal ? (thrown.code === "WORKER_START" ? links(thrown.cause) : []) : links(thrown),
  });
  return encodeError(error);
}

/** Encodes the error of a call that does not start, because its actor exits. */
export function encodeExited(): Uint8Array {
  const error = create(ErrorValueSchema, {
    kind: ErrorKind.ACTOR_DIED,
    reason: ErrorReason.ACTOR_EXITED,
    message: "the actor has ended itself, and only finishes its running calls",
    execution: Execution.NOT_EXECUTED,
  });
  return encodeError(error);
}

function encodeError(error: ErrorValue): Uint8Array {
  const meta = toBinary(ErrorValueSchema, error);
  return toBinary(ValueSchema, create(ValueSchema, { format: ValueFormat.ERROR, meta }));
}

/** Returns the stack of an error down to where this package called the function. */
function stackOf({ stack }: Error): string {
  const lines = typeof stack === "string" ? stack.split("\n") : [];
  const own = lines.findIndex((line) => line.includes(HERE_AS_URL) || line.includes(HERE));
  return (own > 0 ? lines.slice(0, own) : lines).join("\n");
}

/**
 * Returns the names of an error's classes, and the names under which they are registered. A caller may limit retries
 * to some of them.
 */
export function errorNames(thrown: unknown): string[] {
  const found: string[] = [];
  for (
    let type = isError(thrown) ? Object.getPrototypeOf(thrown) : null;
    type && type !== Object.prototype;
    type = Object.getPrototypeOf(type)
  ) {
    const own = (type.constructor as { name?: unknown } | undefined)?.name;
    for (const name of new Set([own, givenName(type)]))
      if (typeof name === "string" && name && found.length < LINKS) found.push(name);
  }
  return found;
}

/** Lists an error and its causes, each before its own. */
function links(thrown: unknown): ErrorLink[] {
  const chain: ErrorLink[] = [];
  const add = (one: unknown, outer: readonly unknown[]): number => {
    if (chain.length >= LINKS || outer.includes(one)) return 0;
    const link = create(ErrorLinkSchema, {
      message: clip(
        isError(one) ? (attempt(() => textOf(one.message)) ?? UNREADABLE) : (messageOf(one) ?? describe(one)),
      ),
      typeName: attempt(() => typeName(one)) ?? "",
    });
    chain.push(link);
    const inners = attempt(() => (one instanceof AggregateError ? [...one.errors] : undefined));
    for (const inner of inners ?? []) link.causes += add(inner, [...outer, one]);
    const errors = link.causes;
    const cause = attempt(() => (isError(one) ? ownCause(one) : (one as ErrorLike | undefined)?.cause));
    if (cause !== undefined) link.causes += add(cause, [...outer, one]);
    attempt(() => addClassAndFields(link, one, inners && link.causes > errors ? { errors } : {}));
    return 1;
  };
  add(thrown, []);
  return chain;
}

function addClassAndFields(link: ErrorLink, thrown: unknown, more: object): void {
  const received = thrown instanceof Error ? receivedAs.get(thrown) : undefined;
  const payload = received?.payload;
  if (received && (!payload || (payload.refs.length === 0 && toBinary(ValueSchema, payload).length <= FIELDS_BYTES))) {
    Object.assign(link, { registered: received.registered, payload });
    return;
  }
  if (thrown instanceof Error) link.registered = registeredName(thrown) ?? "";
  const fields = packErrorFields(thrown, more);
  if (fields)
    link.payload = create(ValueSchema, {
      format: ValueFormat.MSGPACK,
      meta: fields.meta,
      buffers: [...fields.buffers],
    });
}

function typeName(thrown: unknown): string {
  if (!(thrown instanceof Error)) return thrown === null ? "null" : typeof thrown;
  if (thrown instanceof RemoteError) return textOf(thrown.name);
  return textOf(thrown.name === "Error" ? thrown.constructor.name : thrown.name);
}

/** Puts what was thrown into words. It may be anything, even something that throws when it is read. */
export function describe(thrown: unknown): string {
  try {
    return thrown instanceof Error
      ? `${typeName(thrown)}: ${textOf(thrown.message)}`
      : `${typeof thrown} was thrown: ${textOfOther(thrown)}`;
  } catch {
    return UNREADABLE;
  }
}

/** An object that a library throws instead of an Error, such as `{ code, message }`. */
interface ErrorLike {
  readonly message?: unknown;
  readonly cause?: unknown;
}

/** Returns the message of something that is not an Error, if it has one. */
function messageOf(thrown: unknown): string | undefined {
  const message = attempt(() => (thrown as ErrorLike | undefined)?.message);
  return typeof message === "string" && message ? message : undefined;
}

/** Puts something that is not an Error into words. An object without a text of its own shows its message or fields. */
function textOfOther(thrown: unknown): string {
  const text = attempt(() => String(thrown));
  if (text !== undefined && (typeof thrown !== "object" || !text.includes("[object "))) return text;
  return messageOf(thrown) ?? inspect(thrown, { breakLength: Number.POSITIVE_INFINITY });
}

/**
 * Reads a part of what was thrown, and returns undefined if a getter or a proxy throws. An exception that escaped here
 * would crash the worker, and an actor would lose its state.
 */
function attempt<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

function isError(thrown: unknown): thrown is Error {
  return attempt(() => thrown instanceof Error) ?? false;
}

/** Returns the name or the message of an error as text. A program can assign any value to them. */
function textOf(value: unknown): string {
  return typeof value === "string" ? value : inspect(value);
}

function clip(text: string): string {
  return (text.length > TEXT_CHARACTERS ? `${text.slice(0, TEXT_CHARACTERS)} … (cut)` : text).toWellFormed();
}

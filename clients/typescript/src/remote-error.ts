import { create, toBinary } from "@bufbuild/protobuf";

import { type ErrorCode, type ErrorReason, type Execution, MobulaError, RemoteError, TaskError } from "./errors.js";
import {
  ErrorKind,
  type ErrorLink,
  type ErrorValue,
  ErrorValueSchema,
  ValueFormat,
  ValueSchema,
  ErrorReason as WireReason,
} from "./gen/mobula/v1/value_pb.js";
import { knownErrors } from "./known-errors.js";
import { restoreErrorFields } from "./values/error-fields.js";

const EXECUTIONS: readonly Execution[] = ["", "not executed", "may have executed", "executed and failed"];

/** Converts an ErrorValue to the error that the program sees. */
export function fromErrorValue(value: ErrorValue): MobulaError {
  const isList = value.chain.every((link) => link.causes === 0);
  const cause = value.cause ? fromErrorValue(value.cause) : fromChain([...value.chain], isList);
  const details = {
    ...(cause === undefined ? {} : { cause }),
    reason: (value.reason === WireReason.UNSPECIFIED ? "" : (WireReason[value.reason] ?? "")) as ErrorReason,
    actorId: Buffer.from(value.actorId).toString("hex"),
    objectId: Buffer.from(value.objectId).toString("hex"),
    execution: EXECUTIONS[value.execution] ?? "",
    hint: value.hint,
    function: value.function,
    remoteStack: value.stack,
  };
  if (value.kind === ErrorKind.TASK_FAILED) return new TaskError(value.message, details);
  return new MobulaError((ErrorKind[value.kind] ?? "INTERNAL") as ErrorCode, value.message, details);
}

/**
 * Builds the first error of a chain with its causes, and removes their links from the chain. In a plain list, each link is the cause of the link before it.
 * An error with several causes gets an AggregateError as its cause.
 */
function fromChain(links: ErrorLink[], isList: boolean): Error | undefined {
  const link = links.shift();
  if (!link) return undefined;
  const causes: Error[] = [];
  for (let i = 0; i < (isList ? 1 : link.causes); i++) {
    const cause = fromChain(links, isList);
    if (cause) causes.push(cause);
  }
  const name = link.typeName || "Error";
  const title = `${name.slice(name.lastIndexOf(".") + 1)}: `; // Python's text of an exception begins with its class
  const message = link.message.startsWith(title) ? link.message.slice(title.length) : link.message;
  const known = knownErrors.get(link.registered);
  if (known) return known(link, message, causes.length > 1 ? new AggregateError(causes) : causes[0]);
  const error = new RemoteError(name, message, causes.length > 1 ? new AggregateError(causes) : causes[0]);
  if (link.payload) restoreErrorFields(error, link.payload);
  return error;
}

/** Encodes an error of this package as the value of an object. */
export function encodeError(error: unknown): Uint8Array {
  const known = error instanceof MobulaError ? error : new MobulaError("INTERNAL", String(error));
  const { code, message, hint } = known;
  const value = create(ErrorValueSchema, {
    kind: ErrorKind[code as keyof typeof ErrorKind],
    message,
    hint,
    execution: EXECUTIONS.indexOf("not executed"),
  });
  return toBinary(ValueSchema, create(ValueSchema, { format: ValueFormat.ERROR, meta: toBinary(ErrorValueSchema, value) }));
}

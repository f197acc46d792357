// In version 0.2.0, a thrown AggregateError arrived as a RemoteError whose cause had the errors. It now keeps its
// class. This module gives it the earlier form as well, so that handlers for either form work.
import { setHidden } from "./error-classes.js";

/** The received AggregateErrors, each with the cause that stands for its errors, if it has such a cause. */
const received = new WeakMap<object, Error | undefined>();

/** Returns the only error of a list, or an AggregateError if there are several. */
export function asOne(errors: Error[]): Error | undefined {
  return errors.length > 1 ? new AggregateError(errors) : errors[0];
}

/** Makes a received AggregateError count as a RemoteError, and lets its `cause` lead to its errors. */
export function addEarlierForm(error: AggregateError): void {
  const { cause, errors } = error;
  const standIn = cause === undefined ? asOne(errors) : undefined;
  received.set(error, standIn);
  if (standIn) setHidden(error, "cause", standIn);
  else if (errors.length > 1 && cause instanceof Error && !("errors" in cause)) setHidden(cause, "errors", errors);
}

/** Reports whether `addEarlierForm` was called for a value. */
export function isReceivedAggregate(value: unknown): boolean {
  return received.has(value as object);
}

/** Returns the cause of an error, unless it only stands for the errors of an AggregateError. */
export function ownCause(error: Error): unknown {
  return error.cause === received.get(error) ? undefined : error.cause;
}

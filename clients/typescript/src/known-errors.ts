import type { RemoteError } from "./errors.js";
import type { ErrorLink } from "./gen/mobula/v1/value_pb.js";

/** What makes errors of their own classes of those that generated modules know, by their registered names. */
export const knownErrors = new Map<string, (link: ErrorLink, message: string, cause: unknown) => RemoteError>();

/**
 * The links from which errors with a registered name were read. A task that lets such an error pass sends its name and
 * its fields on.
 */
export const receivedAs = new WeakMap<object, ErrorLink>();

import type { Method, Request, Response } from "./methods";

/**
 * Source is where the pages get their data: a running cluster, or the record of one job.
 * No page reads in any other way, so every page also works in a report.
 */
export interface Source {
  /** Whether answers can change, so that asking again is useful. */
  readonly live: boolean;
  /** Whether the user may stop, cancel, kill and drain. */
  readonly writable: boolean;
  /** Returns the present Unix time in nanoseconds. For a record, that is when it was last written. */
  now(): number;
  /** Calls an RPC. It rejects with a SourceError. */
  call<M extends Method>(method: M, request: Request<M>, signal?: AbortSignal): Promise<Response<M>>;
}

/** SourceError is a failed call. Its message is a sentence for the user. */
export class SourceError extends Error {
  /** An RPC code such as "not_found", or "unreachable" if the dashboard did not answer, or "not_recorded". */
  readonly code: string;

  constructor(code: string, message: string) {
    super(message);
    this.code = code;
  }
}

export function asSourceError(error: unknown): SourceError {
  return error instanceof SourceError ? error : new SourceError("internal", String(error));
}

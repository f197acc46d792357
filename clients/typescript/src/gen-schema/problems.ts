/** One thing that is wrong: what it is, why that is so, and how to put it right. */
export interface Problem {
  readonly path: string;
  readonly line: number;
  readonly what: string;
  readonly why: string;
  readonly fix: string;
}

/** Returns a problem on one line. */
export function describe(p: Problem): string {
  return `${p.path}:${p.line}: ${p.what}; ${p.why}; ${p.fix}`.replace(/\s+/g, " ");
}

/** A type that cannot cross; `path` leads to the part of it because of which. */
export class Refusal extends Error {
  constructor(
    readonly why: string,
    readonly fix: string,
    readonly path = "",
    /** Whether the user is known to be able to follow `fix`. */
    readonly settled = false,
  ) {
    super(why);
  }

  /** Returns the refusal as seen from outside, one step up. */
  under(step: string): Refusal {
    return new Refusal(this.why, this.fix, step + this.path, this.settled);
  }
}

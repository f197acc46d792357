// A generated module declares a Go parameter *Grid as Grid, and a result *Grid as Grid | null. These types let the ref
// of such a result be the argument of such a parameter, as it can be in Go. A schema does not say which parameters are
// pointers, so they apply to every structure.

import type { AnyFunction, Remote, RemoteSeveral } from "./calls.js";
import type { Ref } from "./refs.js";

type NoStructure = readonly unknown[] | ArrayBufferView | Date | Ref<unknown>;
type PointerRef<T> = T extends NoStructure ? never : T extends object ? Ref<T | null> : never;

/** The parameters of a Go function. Each structure may also be a ref to a pointer. */
export type GoParameters<A extends readonly unknown[]> = { [I in keyof A]: A[I] | PointerRef<A[I]> };

/** A Go function or method. */
export type GoFunction<F extends AnyFunction> = (...args: GoParameters<[...Parameters<F>]>) => ReturnType<F>;

/** The handle of a Go actor. */
export type GoHandle<H> = {
  [K in keyof H]: H[K] extends { readonly stream: unknown }
    ? H[K] extends Remote<infer F, infer O>
      ? Remote<GoFunction<F>, O>
      : H[K]
    : H[K] extends RemoteSeveral<infer F, infer O>
      ? RemoteSeveral<GoFunction<F>, O>
      : H[K];
};

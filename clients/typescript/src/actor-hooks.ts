// The hooks with which an actor saves its state and exits.

import { invalid } from "./options.js";
import { running } from "./task.js";

/**
 * Names the method that returns an actor's state. If the actor has `maxRestarts`, the method is called after each call,
 * before the caller gets the result. If it returns undefined or throws, the previous state is kept.
 */
export const checkpoint: unique symbol = Symbol.for("mobula.checkpoint");

/** Names the method that receives the saved state after a restart. It is called after the constructor. */
export const restore: unique symbol = Symbol.for("mobula.restore");

/** An actor whose state survives restarts. */
export interface Checkpointed<State> {
  [checkpoint](): State | undefined | Promise<State | undefined>;
  [restore](state: State): void | Promise<void>;
}

/**
 * Makes the actor exit after the method that calls this has returned. The calls that are running finish and deliver
 * their results. All other calls fail with ACTOR_DIED and the reason ACTOR_EXITED, and the actor is not restarted. It
 * throws outside a running method of an actor.
 */
export function exitActor(): void {
  if (!running()?.exitActor()) throw invalid("exitActor() was called outside a running method of an actor");
}

// A stray error is a rejection that nothing handles, or an exception in a callback. Node.js exits after one. That would
// fail whichever call is running, although the error may come from a task that has long returned.

import { TemplateKind } from "../gen/mobula/v1/task_pb.js";
import { running, runOutside } from "../task.js";
import { Call, crash, type Worker } from "./worker.js";

/** Makes a stray error fail only the call that has caused it. Node.js runs the listener in the context of that call. */
export function containStrays(worker: Worker): void {
  process.on("uncaughtException", (error, origin) => {
    const task = running();
    const call = task instanceof Call ? task : undefined;
    const isRejection = origin === "unhandledRejection";
    const what = isRejection ? "A rejection was not handled" : "An exception was not caught";
    const where = call
      ? `${call.template.name}${call.ended ? ", which has already returned" : ""}`
      : "code outside any task";
    // The program's own listener decides what happens.
    if (process.listenerCount("uncaughtException") > 1) return console.error(`${what} in ${where}:`, error);
    // An exception may have interrupted a change of an actor's state, or of this package's.
    if (!isRejection && call?.template.kind !== TemplateKind.FUNCTION) return crash(error);
    worker.retires = true;
    if (!call || !runOutside(() => call.fail(error))) console.error(`${what} in ${where}:`, error);
  });
}

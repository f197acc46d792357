// The tasks with which program.test.ts makes a worker leave errors unread.
import * as mobula from "../src/index.js";

export const fail = mobula.remote("fail", (text: string): never => {
  throw new Error(text);
});

export const leaveErrors = mobula.remote("leaveErrors", async () => {
  const returned = fail.remote("returned");
  await fail.call("read").catch(() => {});
  fail.remote("dropped");
  return { returned };
});

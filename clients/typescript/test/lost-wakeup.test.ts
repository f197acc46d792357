import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

import * as mobula from "../src/index.js";
import { testNode } from "./cluster.js";
import { long } from "./framework.js";
import { readWithLostWakeup } from "./remote.js";

/**
 * While LOSE_WAKEUP is set, this library drops the main thread's next signal of a condition variable, and then removes
 * the variable.
 */
const LIBRARY = `
#define _GNU_SOURCE
#include <pthread.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

int pthread_cond_signal(pthread_cond_t *condition) {
  if (syscall(SYS_gettid) == getpid() && getenv("LOSE_WAKEUP")) return unsetenv("LOSE_WAKEUP");
  return pthread_cond_broadcast(condition);
}
`;
const missing =
  (process.platform !== "linux" || spawnSync("cc", ["--version"]).status !== 0) && "needs Linux and a C compiler";
const skip = missing || long("it compiles a library, and waits for the worker to recover").skip;

test("a worker recovers from a lost wakeup in its thread pool", { skip }, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "mobula-test-"));
  t.after(async () => {
    await mobula.shutdown();
    rmSync(directory, { recursive: true, force: true });
  });
  const library = join(directory, "lose.so");
  execFileSync("cc", ["-shared", "-fPIC", "-xc", "-o", library, "-"], { input: LIBRARY });
  await testNode();
  const lost = readWithLostWakeup.options({ env: { LD_PRELOAD: library } }).remote();
  assert.equal(await mobula.get(lost, { timeoutMs: 60_000 }), true);
});

import { execFile } from "node:child_process";
import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import type { TestContext } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

/** The directory of the npm package, which must have been built. */
export const PACKAGE = fileURLToPath(new URL("../../", import.meta.url));

/** A directory with a user's files. */
export interface Project {
  readonly directory: string;
  /** Runs shell commands in the directory, and returns their standard output. It rejects if one fails. */
  readonly sh: (commands: string, variables?: Record<string, string>) => Promise<string>;
}

/** Creates a directory with these files, which is removed after the test. */
export function emptyProject(t: TestContext, files: Record<string, string>): Project {
  const directory = realpathSync(mkdtempSync(join(tmpdir(), "mobula-project-")));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(directory, name)), { recursive: true });
    writeFileSync(join(directory, name), text);
  }
  const inherited = Object.entries(process.env).filter(
    ([name]) => !/^(npm_(package|lifecycle|config_(local_)?prefix)|NODE_TEST_|OTEL_)/.test(name),
  );
  const env = {
    ...Object.fromEntries(inherited),
    MOBULA_ADDRESS: "",
    npm_config_audit: "false",
    npm_config_update_notifier: "false",
  };
  const sh: Project["sh"] = async (commands, variables) =>
    (
      await promisify(execFile)("sh", ["-ec", commands], {
        cwd: directory,
        env: { ...env, ...variables },
        timeout: 800_000,
      })
    ).stdout;
  return { directory, sh };
}

/** Is like `emptyProject`, and links this package into the project. */
export function project(t: TestContext, files: Record<string, string>): Project {
  const created = emptyProject(t, files);
  mkdirSync(join(created.directory, "node_modules"));
  symlinkSync(PACKAGE, join(created.directory, "node_modules", "mobula"));
  return created;
}

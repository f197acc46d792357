// Sends a project to the cluster. The driver copies it into its node's directory. Other nodes fetch the copy from
// there, and each node runs `npm ci`.

import { createHash } from "node:crypto";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { homedir } from "node:os";
import { dirname, isAbsolute, join, relative, resolve, sep } from "node:path";

import { MobulaError } from "./errors.js";
import { refuseUnknown } from "./options.js";

const LOCK_FILES = ["npm-shrinkwrap.json", "package-lock.json"]; // in npm's order of precedence
const NEVER_COPIED: ReadonlySet<string> = new Set(["node_modules", ".git", ".venv"]);
const PROJECT_BYTES = 512 << 20; // limits.md: workingDirectory

/** A directory with a package.json and a package-lock.json. */
export interface Project {
  readonly directory: string;
  /**
   * Files and directories that are not copied, relative to the project. Directories named node_modules, .git and .venv
   * are never copied.
   */
  readonly exclude?: readonly string[];
}

/** The files of a project that can be installed on other machines. */
export interface ProjectFiles {
  /** The real path of the project. */
  readonly directory: string;
  /** Relative paths, in a fixed order. */
  readonly files: readonly string[];
}

/**
 * Lists the files of a remote driver that has named no project. Hidden files are left out, because they often have
 * credentials.
 */
export function readWorkingDirectory(): ProjectFiles {
  const directory = process.cwd();
  const hint =
    "run the program in its project, name that with the option `project`, or pass `project: false` to send no files";
  if (existsSync(homedir()) && directory === realpathSync(homedir()))
    throw refused("a remote driver does not send the home directory", hint);
  if (!LOCK_FILES.some((name) => existsSync(name)))
    throw refused(
      `a remote driver sends its working directory to the nodes, but ${directory} has no package-lock.json`,
      hint,
    );
  return readProject({ directory }, (name) => name.startsWith(".") || NEVER_COPIED.has(name));
}

/**
 * Lists the files of a project. It throws if the project is too large, or if other machines could not install its
 * packages.
 */
export function readProject(project: Project, isLeftOut = (name: string) => NEVER_COPIED.has(name)): ProjectFiles {
  if (typeof project?.directory !== "string")
    throw new TypeError('the option project needs a directory: { directory: "." }');
  refuseUnknown(project, ["directory", "exclude"]);
  const lockFile = LOCK_FILES.find((name) => existsSync(join(project.directory, name)));
  if (!lockFile)
    throw refused(
      `${resolve(project.directory)} has no package-lock.json`,
      "run `npm install` there; other lock files are not supported",
    );
  const directory = realpathSync(project.directory);
  checkLockFile(directory, lockFile);
  const excluded = new Set(project.exclude?.map((path) => resolve(directory, path)));
  const pattern = project.exclude?.find((path) => /[*?]/.test(path));
  if (pattern) throw refused(`exclude has the pattern ${pattern}`, "name files and directories");
  const files: string[] = [];
  let bytes = 0;
  const walk = (parent: string, ancestors: readonly string[]) => {
    for (const name of readdirSync(parent).sort()) {
      const path = join(parent, name);
      const stats = isLeftOut(name) || excluded.has(path) ? undefined : statSync(path, { throwIfNoEntry: false });
      if (stats?.isDirectory()) {
        const real = realpathSync(path);
        if (!ancestors.includes(real)) walk(path, [...ancestors, real]); // A link may lead back to an ancestor.
      } else if (stats?.isFile()) {
        files.push(relative(directory, path));
        bytes += stats.size;
        if (bytes > PROJECT_BYTES)
          throw refused(`${directory} has more than ${PROJECT_BYTES >> 20} MiB`, "list large files in project.exclude");
      }
    }
  };
  walk(directory, [directory]);
  return { directory, files };
}

/** Sends a project to a node, and returns the job's runtime environment as JSON. */
export function sendProject(project: ProjectFiles, nodeDirectory: string): string {
  try {
    return JSON.stringify({ working_dir: `file://${takeSnapshot(project, nodeDirectory)}`, npm: true });
  } catch (cause) {
    throw new MobulaError("RUNTIME_ENV", `copy ${project.directory} to the node: ${(cause as Error).message}`, {
      cause,
      execution: "not executed",
    });
  }
}

/** Copies a project into a node's directory, under the hash of its content, and returns the copy's path. */
function takeSnapshot({ directory, files }: ProjectFiles, nodeDirectory: string): string {
  const store = resolve(nodeDirectory, "runtime");
  mkdirSync(store, { recursive: true, mode: 0o700 });
  const copy = mkdtempSync(join(store, ".new-"));
  try {
    const hash = createHash("sha256");
    for (const file of files) {
      const content = readFileSync(join(directory, file));
      const mode = statSync(join(directory, file)).mode & 0o100 ? 0o700 : 0o600;
      hash.update(`${file}\0${mode}\0${content.length}\0`).update(content);
      mkdirSync(dirname(join(copy, file)), { recursive: true });
      writeFileSync(join(copy, file), content, { mode });
    }
    const snapshot = join(store, hash.digest("hex").slice(0, 32));
    try {
      renameSync(copy, snapshot);
    } catch (error) {
      if (!existsSync(snapshot)) throw error; // Otherwise another job has sent the same files.
      utimesSync(snapshot, new Date(), new Date()); // The new time keeps the node from deleting them.
    }
    return snapshot;
  } finally {
    rmSync(copy, { recursive: true, force: true });
  }
}

/** Throws if the lock file names a file or a directory outside the project. */
function checkLockFile(directory: string, lockFile: string): void {
  const { packages = {} } = JSON.parse(readFileSync(join(directory, lockFile), "utf8")) as {
    packages?: Record<string, { resolved?: string; link?: boolean }>;
  };
  for (const [name, { resolved = "", link }] of Object.entries(packages)) {
    const path = resolved.replace(/^file:/, "");
    if (
      (link || path !== resolved) &&
      (isAbsolute(path) || relative(directory, resolve(directory, path)).split(sep)[0] === "..")
    ) {
      throw refused(
        `${lockFile} installs ${name} from ${path}, which is outside the project`,
        "put a tarball of it into the project, and install that",
      );
    }
  }
}

function refused(message: string, hint: string): MobulaError {
  return new MobulaError("RUNTIME_ENV", message, { execution: "not executed", hint });
}

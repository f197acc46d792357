// Installs the packages of a project, and then confirms the process's role, as internal/takeover requires of a process
// that succeeds. The arguments are the project's snapshot and the directory in which workers start. That directory
// appears complete or not at all.
const { spawnSync } = require("node:child_process");
const fs = require("node:fs");
const { Socket } = require("node:net");
const path = require("node:path");

const [snapshot, target] = process.argv.slice(1);
const { MOBULA_ROLE, MOBULA_ROLE_FD, MOBULA_ROLE_PROOF, ...env } = process.env;

function install() {
  fs.mkdirSync(path.dirname(target), { recursive: true, mode: 0o700 });
  const copy = fs.mkdtempSync(path.join(path.dirname(target), ".new-"));
  try {
    fs.cpSync(snapshot, copy, { recursive: true });
    // The npm next to this Node.js builds native packages for it.
    const options = {
      cwd: copy,
      stdio: "inherit",
      env: { ...env, PATH: `${path.dirname(process.execPath)}:${env.PATH ?? ""}` },
    };
    const { error, status, signal } = spawnSync(
      "npm",
      ["ci", "--no-audit", "--no-fund", "--no-update-notifier", "--loglevel=error"],
      options,
    );
    if (error) throw new Error(`run npm: ${error.message}`);
    if (status !== 0) throw new Error(`npm ci failed with ${signal ?? `exit code ${status}`}`);
    try {
      fs.renameSync(copy, target);
    } catch (error) {
      if (!fs.existsSync(target)) throw error; // Otherwise another job has installed the same project meanwhile.
    }
  } finally {
    fs.rmSync(copy, { recursive: true, force: true });
  }
}

try {
  if (!fs.existsSync(target)) install();
} catch (error) {
  console.error(error.message);
  process.exit(1);
}
const socket = new Socket({ fd: Number(MOBULA_ROLE_FD) });
socket.once("data", () => socket.write(Buffer.from([1]), () => process.exit(0)));

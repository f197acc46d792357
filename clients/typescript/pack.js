// Builds the npm packages: the client, and one package with the mobula program for each platform.
//
//   node pack.js DIRECTORY                      packs bin/mobula for this platform, after `make build typescript`
//   node pack.js DIRECTORY linux-x64=FILE ...   packs those programs, for tools/release
import { execFileSync } from "node:child_process";
import { copyFileSync, cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";

const here = fileURLToPath(new URL(".", import.meta.url));
const root = join(here, "..", "..");
const [target, ...given] = process.argv.slice(2);
const out = resolve(target ?? usage());

function usage() {
  throw new Error("usage: node pack.js DIRECTORY [OS-CPU=PROGRAM ...]");
}

const {
  private: _private,
  scripts: _scripts,
  devDependencies: _devDependencies,
  ...own
} = JSON.parse(readFileSync(join(here, "package.json"), "utf8"));
const { version, license } = own;
const programs =
  given.length > 0
    ? given.map((text) => /^(\w+)-(\w+)=(.+)$/.exec(text)?.slice(1) ?? usage())
    : [[process.platform, process.arch, join(root, "bin", "mobula")]];

/** Packs a folder of its own, with what is in `description` as its package.json. */
function pack(description, fill) {
  const folder = join(out, description.name);
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, "package.json"), `${JSON.stringify(description, null, 2)}\n`);
  copyFileSync(join(root, "LICENSE"), join(folder, "LICENSE"));
  fill(folder);
  execFileSync("npm", ["pack", folder, "--pack-destination", out, "--loglevel=error"], {
    stdio: ["ignore", "ignore", "inherit"],
  });
  rmSync(folder, { recursive: true });
  console.log(join(out, `${description.name}-${version}.tgz`));
}

for (const [os, cpu, program] of programs) {
  const description = `The mobula program for ${os}-${cpu}.`;
  pack(
    { name: `${own.name}-${os}-${cpu}`, version, description, license, os: [os], cpu: [cpu], preferUnplugged: true },
    (folder) => {
      copyFileSync(program, join(folder, "mobula"));
      if (given.length > 0) copyFileSync(join(root, "LICENSE-THIRD-PARTY"), join(folder, "LICENSE-THIRD-PARTY"));
    },
  );
}
// The client names no platform package as a dependency. npm would look for it in the registry, where Mobula does not
// own its name.
pack(own, (folder) => {
  copyFileSync(join(here, "README.md"), join(folder, "README.md"));
  cpSync(join(here, "dist"), join(folder, "dist"), { recursive: true });
});

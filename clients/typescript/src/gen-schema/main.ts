#!/usr/bin/env node
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { parseArgs } from "node:util";

import { schemaFile } from "../modules.js";
import { loadCompiler } from "./compiler.js";
import { Module } from "./module.js";
import { describe } from "./problems.js";
import type { Schema } from "./schema.js";

const usage = `mobula-gen writes a schema of the remote functions and actors of modules. The Go command mobula-gen generates typed stubs from it.

usage:
  node_modules/.bin/mobula-gen [flags] module.ts …

flags:
  -o, --output FILE.json   the file to write (default: standard output)
  -m, --module SPECIFIER   the specifier that workers import, for a single module (default: the relative path of the compiled file)
  --beside                 write each schema beside the compiled file, so that workers can check their callers' stubs against it
`;

/**
 * Runs the command and returns its exit code: 0, 2 for mistakes in the modules or on the command line, 3 when the file
 * cannot be written or the compiler is missing.
 */
async function run(args: string[]): Promise<number> {
  const options = {
    output: { type: "string", short: "o" },
    module: { type: "string", short: "m" },
    beside: { type: "boolean" },
    help: { type: "boolean", short: "h" },
  } as const;
  let given: ReturnType<typeof parseArgs<{ options: typeof options; allowPositionals: true }>>;
  try {
    given = parseArgs({ args, options, allowPositionals: true });
  } catch (error) {
    return fail(2, `mobula-gen: ${(error as Error).message}\n\n${usage}`);
  }
  const { values, positionals } = given;
  if (values.help) {
    process.stdout.write(usage);
    return 0;
  }
  if (positionals.length === 0 || (values.module !== undefined && positionals.length > 1)) {
    return fail(
      2,
      `mobula-gen: name ${positionals.length === 0 ? "a module" : "exactly one module when you use -m"}\n\n${usage}`,
    );
  }
  const compiler = await loadCompiler();
  if (typeof compiler === "string") return fail(3, `${compiler}\n`);
  const schemas: Schema[] = [];
  const files = new Map<string, string>();
  const lines: string[] = [];
  try {
    for (const name of positionals) {
      const path = resolve(name);
      const module = existsSync(path) ? Module.open(compiler, path) : undefined;
      if (!module) {
        lines.push(`${name}: there is no such module; name its source file`);
        continue;
      }
      schemas.push(module.describe(values.module));
      if (values.beside) files.set(schemaFile(module.specifier()), JSON.stringify(schemas.at(-1)));
      lines.push(...module.problems.map(describe));
    }
  } finally {
    compiler.close();
  }
  if (lines.length > 0) return fail(2, `${lines.join("\n")}\n`);
  const text = `${JSON.stringify(schemas.length === 1 ? schemas[0] : schemas, undefined, 2)}\n`;
  if (values.output !== undefined) files.set(values.output, text);
  if (files.size === 0) process.stdout.write(text);
  for (const [file, content] of files) {
    try {
      if (file !== values.output) mkdirSync(dirname(file), { recursive: true }); // the compiler may run later
      if (!existsSync(file) || readFileSync(file, "utf8") !== content) writeFileSync(file, content);
    } catch (error) {
      return fail(3, `${file} cannot be written: ${(error as Error).message}\n`);
    }
  }
  return 0;
}

function fail(code: number, text: string): number {
  process.stderr.write(text);
  return code;
}

process.exitCode = await run(process.argv.slice(2));

// Prints the exports of the TypeScript package, one feature on each line.
//
// Usage: node typescript.mjs PACKAGE_DIR
//
// The features are the exported names, the members of classes and interfaces, the strings of union types, and the
// number of arguments that each function takes.
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { resolve } from "node:path";

const root = resolve(process.argv[2]);
const compiler = createRequire(new URL("../../clients/typescript/package.json", import.meta.url)).resolve(
  "typescript/sync",
);
const { API, SignatureKind, SymbolFlags } = await import(compiler);
const lines = new Set();

/** Reports whether the package itself declares a member, so that the members of Error and Promise are left out. */
const isOwn = (symbol) =>
  !/^(#|__)/.test(symbol.name) && symbol.declarations.some((node) => !node.path.includes("/node_modules/"));

function addCalls(checker, name, type, kind) {
  for (const signature of checker.getSignaturesOfType(type, kind)) {
    const parameters = signature.getParameters().map((symbol) => symbol.valueDeclaration?.resolve());
    const required = parameters.filter(
      (node) => !node?.questionToken && !node?.initializer && !node?.dotDotDotToken,
    ).length;
    for (let count = required; count <= parameters.length; count++) lines.add(`${name} takes ${count} arguments`);
  }
}

function addMembers(checker, name, type) {
  for (const member of checker.getPropertiesOfType(type).filter(isOwn)) {
    lines.add(`${name}.${member.name}`);
    if (member.flags & SymbolFlags.Optional) lines.add(`${name}.${member.name} is optional`);
    addCalls(checker, `${name}.${member.name}`, checker.getTypeOfSymbol(member), SignatureKind.Call);
  }
}

function addExports(checker, prefix, module) {
  for (const exported of checker.getExportsOfModule(module)) {
    const name = prefix + exported.name;
    const symbol = exported.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
    if (symbol.flags & SymbolFlags.ValueModule) {
      addExports(checker, `${name}.`, symbol);
      continue;
    }
    if (symbol.flags & SymbolFlags.Value) {
      const type = checker.getTypeOfSymbol(symbol);
      lines.add(`value ${name}`);
      addCalls(checker, `value ${name}`, type, SignatureKind.Call);
      addCalls(checker, `new ${name}`, type, SignatureKind.Construct);
      addMembers(checker, `value ${name}`, type);
    }
    if (symbol.flags & SymbolFlags.Type) {
      const type = checker.getDeclaredTypeOfSymbol(symbol);
      lines.add(`type ${name}`);
      addMembers(checker, `type ${name}`, type);
      for (const choice of type.isUnionType() ? type.getTypes() : []) {
        if (choice.isStringLiteralType()) lines.add(`type ${name} includes ${JSON.stringify(choice.value)}`);
      }
    }
  }
}

const manifest = JSON.parse(readFileSync(resolve(root, "package.json"), "utf8"));
const api = new API({ cwd: root });
try {
  for (const [entry, { types }] of Object.entries(manifest.exports)) {
    const path = resolve(root, types.replace("dist/", "src/").replace(".d.ts", ".ts"));
    const { checker, program } = api.createSnapshot({ openFiles: [path] }).getDefaultProjectForFile(path);
    addExports(checker, `${manifest.name}${entry.slice(1)}:`, checker.getSymbolAtLocation(program.getSourceFile(path)));
  }
} finally {
  api.close();
}
for (const command of Object.keys(manifest.bin)) lines.add(`command ${command}`);
console.log([...lines].sort().join("\n"));

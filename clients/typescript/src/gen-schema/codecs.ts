// Finds the codecs that a module can rely on: those that it declares at its top level, and those of the modules that it
// imports.
import type { Project, Type as TsType } from "typescript/sync";

/** A call of `codec`. */
export interface FoundCodec {
  readonly name: string;
  /** The type that its function `encode` returns. */
  readonly wire: TsType;
}

/** The parts of the compiler's nodes that are read here. */
interface Node {
  readonly fileName?: string;
  readonly text?: string;
  readonly name?: Node;
  readonly expression?: Node;
  readonly initializer?: Node;
  readonly moduleSpecifier?: Node;
  readonly arguments?: readonly Node[];
  readonly statements?: readonly Node[];
  readonly declarationList?: { readonly declarations: readonly Node[] };
}

/** Returns the codec of a type; undefined if it has none. */
export type CodecOf = (type: TsType) => FoundCodec | undefined;

/** Finds the codecs of the module at a path. */
export function findCodecs({ checker, program }: Project, path: string): CodecOf {
  const codecs: (FoundCodec & { className: string | undefined; properties: string })[] = [];
  // One class may have several types, such as the global URL and that of node:url. So types are compared by their names
  // and properties.
  const propertiesOf = (type: TsType) =>
    checker
      .getPropertiesOfType(type)
      .map(({ name }) => name)
      .sort()
      .join();
  const first = program.getSourceFile(path) as Node | undefined;
  const files = new Map([[first?.fileName, first]]);
  for (const file of files.values()) {
    for (const statement of file?.statements ?? []) {
      const symbol = statement.moduleSpecifier && checker.getSymbolAtLocation(statement.moduleSpecifier as never);
      const imported = symbol?.valueDeclaration?.resolve() as Node | undefined;
      if (imported?.fileName && !files.has(imported.fileName) && !/\.d\.[cm]?ts$/.test(imported.fileName))
        files.set(imported.fileName, imported);

      for (const call of statement.declarationList?.declarations.map((one) => one.initializer) ?? [
        statement.expression,
      ]) {
        if (call?.arguments?.length !== 3 || (call.expression?.name ?? call.expression)?.text !== "codec") continue;
        const [made, name] = [
          checker.getTypeAtLocation(call as never),
          checker.getTypeAtLocation(call.arguments[0] as never),
        ];
        const [type, wire] =
          made?.getSymbol()?.name === "Codec" && made.isTypeReference() ? checker.getTypeArguments(made) : [];
        if (type && wire && name?.isStringLiteralType())
          codecs.push({ name: name.value, wire, className: type.getSymbol()?.name, properties: propertiesOf(type) });
      }
    }
  }
  return (type) =>
    codecs.find(
      ({ className, properties }) => className === type.getSymbol()?.name && properties === propertiesOf(type),
    );
}

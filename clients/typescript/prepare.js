// What npm runs when this folder is installed in another package: `npm install ../mobula/clients/typescript`. It builds
// the package, and the mobula program that the package finds in its checkout.
import { execFileSync } from "node:child_process";
import { fileURLToPath } from "node:url";

const root = fileURLToPath(new URL("../..", import.meta.url));
// those are of the other package
const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("npm_")));
// the compiler prints its errors to standard output
execFileSync("make", ["-C", root, "build", "typescript"], { env, stdio: ["ignore", 2, 2] });

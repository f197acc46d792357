// Calls two remote functions, and passes the result of the first to the second. Run it in this directory with `npm
// install && npm run build && npm start`.
import * as mobula from "mobula";

const echo = mobula.remote("echo", (text: string) => text);
const ohce = mobula.remote("ohce", (text: string) => [...text].reverse().join(""));

await mobula.init();
const echoed = echo.remote("Hello, 世界"); // returns a ref at once
const reversed = ohce.remote(echoed); // runs when the result of echo is ready
console.log(await mobula.get(echoed));
console.log(await mobula.get(reversed));
await mobula.shutdown();

// The classic first example: two remote functions, of which the second takes the result of the first.
import * as mobula from "mobula";

const echo = mobula.remote("echo", (text: string) => text);
const ohce = mobula.remote("ohce", (text: string) => [...text].reverse().join(""));

await mobula.init();
const echoed = echo.remote("Hello, 世界"); // returns a ref at once
const reversed = ohce.remote(echoed); // runs when the result of echo is ready
console.log(await mobula.get(echoed));
console.log(await mobula.get(reversed));
await mobula.shutdown();

import { codec } from "../../src/index.js";

export const links = codec("URL", URL, { encode: String, decode: (text) => new URL(text) });

/** Splits text into sentences with Intl.Segmenter, which supports many languages. */
import * as mobula from "mobula";

/** Returns the sentences of a text, in a language such as "en" or "ja". */
export const sentences = mobula.remote("sentences", (text: string, language: string): string[] =>
  Array.from(new Intl.Segmenter(language, { granularity: "sentence" }).segment(text), ({ segment }) =>
    segment.trim(),
  ).filter((s) => s !== ""),
);

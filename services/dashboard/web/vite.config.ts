import { svelte } from "@sveltejs/vite-plugin-svelte";
import { defineConfig } from "vite";

// The build is one script and one style sheet with fixed names, because a report inlines both and the repository keeps
// them.
export default defineConfig({
  base: "./",
  plugins: [svelte()],
  build: {
    target: "es2022",
    // These are the first versions with light-dark(). For older ones, Vite would rewrite the colors into a form that
    // the theme switch cannot change.
    cssTarget: ["chrome123", "firefox120", "safari17.5"],
    cssCodeSplit: false,
    modulePreload: false,
    sourcemap: false,
    license: { fileName: "LICENSES.md" },
    rolldownOptions: {
      checks: { pluginTimings: false },
      output: { entryFileNames: "app.js", assetFileNames: "app[extname]" },
    },
  },
});

<!-- A command line, which a click copies. Ids are shown short and copied in full. -->
<script lang="ts">
import { shellWord } from "../lib/format";
import { short } from "../lib/ids";

const { args }: { args: (string | false)[] } = $props();
const line = $derived(["mobula", ...args.filter((arg): arg is string => Boolean(arg)).map(shellWord)].join(" "));
let state = $state<"short" | "copied" | "full">("short");

async function copy(): Promise<void> {
  try {
    await navigator.clipboard.writeText(line);
    state = "copied";
    setTimeout(() => {
      state = "short";
    }, 1500);
  } catch {
    // Browsers offer the clipboard only on localhost and over HTTPS. Elsewhere the user selects the text.
    state = "full";
  }
}
</script>

{#if state === "full"}
  <code class="push muted">{line}</code>
{:else}
  <button class="plain push muted" title="Copy: {line}" onclick={copy}>
    <code>{state === "copied" ? "✓ Copied" : `$ ${line.replace(/[0-9a-f]{32,40}/g, short)}`}</code>
  </button>
{/if}

<style>
  button {
    max-width: 100%;
  }
  code {
    overflow: hidden;
    font-size: 11px;
    text-overflow: ellipsis;
    user-select: all;
  }
</style>

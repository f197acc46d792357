<!-- A button that gathers a file, and says so if that fails. -->
<script lang="ts">
import { asSourceError } from "../source/source";

const { save }: { save: () => Promise<void> | void } = $props();
let busy = $state(false);
let failure = $state("");

async function run(): Promise<void> {
  busy = true;
  failure = "";
  try {
    await save();
  } catch (error) {
    failure = asSourceError(error).message;
  } finally {
    busy = false;
  }
}
</script>

<button class="plain busy" disabled={busy} onclick={run}>{busy ? "Downloading…" : "Download"}</button>
{#if failure}<span class="bad wrap" role="alert">{failure}</span>{/if}

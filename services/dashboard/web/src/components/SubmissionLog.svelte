<!-- The output of a submission's command. It follows the log until the submission has finished. -->
<script lang="ts">
import { onMount, tick } from "svelte";

import { plainText } from "../lib/logs";
import { pause } from "../lib/query.svelte";
import { api } from "../source/session.svelte";
import Card from "./Card.svelte";

interface Page {
  text: string;
  next: number;
  done: boolean;
}

const MOST_CHARACTERS = 200_000;
/** After a page of this length, more text is probably ready. */
const FULL_PAGE = 16_000;

const { id }: { id: string } = $props();
let text = $state("");
const plain = $derived(
  text
    .split("\n")
    .map((line) => plainText({ text: line }))
    .join("\n"),
);
let failed = $state(false);
let box = $state<HTMLElement>();

/** The server holds a request until there is output, so a slow answer is not an outage, as it is for `poll`. */
async function follow(signal: AbortSignal): Promise<void> {
  for (let offset = 0; !signal.aborted;) {
    const page = await api<Page>(`jobs/${encodeURIComponent(id)}/logs/page?offset=${offset}`, undefined, signal).catch(
      () => undefined,
    );
    failed = !page;
    if (page) {
      if (!box || box.scrollHeight - box.scrollTop - box.clientHeight < 24)
        tick().then(() => box?.scrollTo(0, box.scrollHeight));
      text = (text + page.text).slice(-MOST_CHARACTERS);
      offset = page.next;
      if (page.done) return;
    }
    if (!page || page.text.length < FULL_PAGE) await pause(page ? 1 : 5, signal);
  }
}

onMount(() => {
  const controller = new AbortController();
  follow(controller.signal);
  return () => controller.abort();
});
</script>

<Card title="Log" command={["submission", "logs", id]}>
  {#if failed}<p class="bad">The log cannot be read at present. The node that has it may be down.</p>{/if}
  {#if text}
    <!-- svelte-ignore a11y_no_noninteractive_tabindex -- The keyboard must be able to scroll it. -->
    <pre role="log" aria-live="off" tabindex="0" bind:this={box}>{plain}</pre>
    {#if text.length === MOST_CHARACTERS}<p class="muted">This is the end of the log. The command above prints all of it.</p>{/if}
  {:else if !failed}
    <p class="muted">There is no output.</p>
  {/if}
</Card>

<style>
  pre {
    max-height: max(240px, 100vh - 300px);
    overflow: auto;
  }
</style>

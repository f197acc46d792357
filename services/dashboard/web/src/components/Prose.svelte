<!-- A sentence that a node has written, with short names and call sites, and with links for its ids. Its title has the original. -->
<script lang="ts">
import { shortText } from "../lib/format";
import { base64 } from "../lib/ids";
import Id, { type Kind } from "./Id.svelte";

const { text = "" }: { text: string | undefined } = $props();

// An object's id is longer than the others. Any other id is of the kind that the sentence has named last.
const pieces = $derived(
  shortText(text)
    .split(/\b([0-9a-f]{40}|[0-9a-f]{32})\b/)
    .map((piece, index, all) => {
      const named = all[index - 1]?.match(/\b(task|actor|node|worker|job|group)\b/g)?.at(-1);
      return { piece, kind: index % 2 ? ((piece.length === 40 ? "object" : named) as Kind | undefined) : undefined };
    }),
);
</script>

<span title={text}>{#each pieces as { piece, kind }}{#if kind}<Id {kind} id={base64(piece)} />{:else}{piece}{/if}{/each}</span>

<!-- A button that changes the cluster after the user has confirmed. Only users who may write see it. -->
<script lang="ts">
import type { Snippet } from "svelte";

import { useSource } from "../lib/query.svelte";
import { asSourceError } from "../source/source";

interface Props {
  label: string;
  question: string;
  run: () => Promise<unknown>;
  /** The consequences, and any options. */
  children: Snippet;
}

const { label, question, run, children }: Props = $props();
const source = useSource();
const id = $props.id();
let dialog = $state<HTMLDialogElement>();
let busy = $state(false);
let failure = $state("");

function open(): void {
  failure = "";
  dialog?.showModal();
}

async function confirm(): Promise<void> {
  busy = true;
  try {
    await run();
    dialog?.close();
  } catch (caught) {
    const error = asSourceError(caught);
    const unsure = error.code === "unreachable" || error.code === "deadline_exceeded";
    failure = unsure ? `${error.message} The request may have been carried out.` : error.message;
  } finally {
    busy = false;
  }
}
</script>

{#if source.writable}
  <button class="bad" onclick={open}>{label}…</button>
  <dialog bind:this={dialog} aria-labelledby={id}>
    <div class="stack">
      <h2 {id}>{question}</h2>
      {@render children()}
      {#if failure}<p class="bad" role="alert">{failure}</p>{/if}
      <div class="row">
        <button class="push" onclick={() => dialog?.close()}>Go back</button>
        <button class="primary" disabled={busy} onclick={confirm}>{label}</button>
      </div>
    </div>
  </dialog>
{/if}

<style>
  dialog {
    --fill: var(--bad);
    width: 440px;
    padding: 18px 20px;
    border: 1px solid var(--line);
    border-radius: 10px;
    background: var(--card);
    color: var(--text);
    white-space: normal;
    overflow-wrap: anywhere;
  }
  dialog::backdrop {
    background: #0007;
  }
  h2 {
    font-size: 15px;
  }
</style>

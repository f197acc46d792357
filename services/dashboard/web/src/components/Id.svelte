<!-- A link to the page of an id. -->
<script lang="ts" module>
import { hex, short } from "../lib/ids";
import { href } from "../lib/router.svelte";

export type Kind = "job" | "task" | "actor" | "object" | "node" | "worker" | "group";

/** Returns the address of the page that shows an id, which is in base64. */
export function pageOf(kind: Kind, id: string | undefined): string {
  return kind === "node" || kind === "group" ? href("nodes", { [kind]: hex(id) }) : href(`${kind}/${hex(id)}`);
}
</script>

<script lang="ts">
interface Props {
  kind: Kind;
  /** The id in base64. Nothing is shown without one. */
  id: string | undefined;
  /** A name to show instead of the id. */
  label?: string | number | undefined;
}

const { kind, id, label }: Props = $props();
</script>

{#if id}<a href={pageOf(kind, id)} class={{ mono: !label }} title="{kind} {hex(id)}">{label || (kind === "node" ? hex(id).slice(0, 8) : short(hex(id)))}</a>{/if}

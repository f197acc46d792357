<!-- A bar of parts of a whole. -->
<script lang="ts" module>
export interface Part {
  value: number;
  color: string;
  /** Stripes and fading tell parts apart without color. */
  look?: "striped" | "faded";
}
</script>

<script lang="ts">
const { parts, total, label }: { parts: Part[]; total: number; label: string } = $props();
</script>

<div role="img" aria-label={label} title={label}>
  {#each parts.filter((part) => part.value > 0) as part}
    <span class={part.look} style:width="{(100 * part.value) / Math.max(total, part.value)}%" style:background-color={part.color}></span>
  {/each}
</div>

<style>
  div {
    display: flex;
    min-width: 60px;
    height: 8px;
    overflow: hidden;
    border-radius: 3px;
    background: var(--line);
  }
  span {
    min-width: 3px;
  }
  .faded {
    opacity: 0.45;
  }
  .striped {
    background-image: repeating-linear-gradient(135deg, transparent 0 3px, #fff8 3px 5px);
  }
</style>

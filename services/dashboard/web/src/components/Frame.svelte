<!-- The bar at the top, and the area of the page below it. -->
<script lang="ts">
import { type Snippet, tick } from "svelte";

import { href, route } from "../lib/router.svelte";
import { theme } from "../lib/theme.svelte";
import { login, type Session } from "../source/session.svelte";

interface Props {
  session?: Session | undefined;
  links?: [path: string, name: string][];
  remark?: string | undefined;
  children: Snippet;
}

const { session, links = [], remark, children }: Props = $props();
let main = $state<HTMLElement>();
const place = $derived(`${route.page}/${route.id}`);

// A new page starts at its top, and the keyboard continues from there.
$effect(() => {
  void place;
  scrollTo(0, 0);
  tick().then(() => main?.contains(document.activeElement) || main?.focus({ preventScroll: true }));
});

/** The list of records is the way out of a record. */
function address(path: string): string {
  return path === "records" ? "#/records" : href(path);
}

/** The digits go to the sections, and the slash goes to the page's search field. */
function shortcut(event: KeyboardEvent): void {
  if (event.ctrlKey || event.metaKey || event.altKey || (event.target as Element).closest("input, select, dialog"))
    return;
  const link = links[Number(event.key) - 1];
  const search = event.key === "/" && document.querySelector<HTMLElement>("input[type=search]");
  if (link) location.hash = address(link[0]);
  else if (search) {
    event.preventDefault();
    search.focus();
  }
}
</script>

<svelte:window onkeydown={shortcut} />

<header>
  <a class="brand" href="#/">
    <svg viewBox="0 0 24 24" aria-hidden="true"><path d="M10 3l1 2h2l1-2 1 3c4 1 7 3 9 7-4-1-8 0-11 4l-1 6-1-6c-3-4-7-5-11-4 2-4 5-6 9-7z" /></svg>
    Mobula
  </a>
  <nav aria-label="Sections">
    {#each links as [path, name], index (path)}
      <a href={address(path)} title="Key {index + 1}" aria-current={path === route.page ? "page" : undefined}>{name}</a>
    {/each}
  </nav>
  <div class="push muted tools">
    {#if remark}<span>{remark}</span>{:else if session?.mode === "live" && session.role === "read"}<span>Read-only</span>{/if}
    <button class="plain" onclick={() => theme.toggle()}>◐ {theme.name === "dark" ? "Light" : "Dark"} theme</button>
    {#if session}<button class="plain" onclick={() => login.leave()}>Log out</button>{/if}
  </div>
</header>
<main class="stack" tabindex="-1" bind:this={main}>{@render children()}</main>

<style>
  header {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 0 20px;
    min-height: 43px;
    padding: 0 max(20px, 50vw - 780px);
    border-bottom: 1px solid var(--line);
    background: var(--card);
  }
  .brand {
    display: flex;
    align-items: center;
    gap: 7px;
    color: inherit;
    font-size: 15px;
    font-weight: 600;
    text-decoration: none;
  }
  svg {
    width: 22px;
    fill: var(--accent);
  }
  nav {
    display: flex;
    flex-wrap: wrap;
  }
  nav a {
    padding: 12px 11px 10px;
    border-bottom: 2px solid transparent;
    color: var(--muted);
    text-decoration: none;
    outline-offset: -3px;
  }
  nav a:hover,
  nav a[aria-current] {
    color: var(--text);
  }
  nav a[aria-current] {
    border-color: var(--accent);
  }
  .tools {
    display: flex;
    gap: 16px;
  }
  main {
    max-width: 1600px;
    margin: 0 auto;
    padding: 14px 20px 24px;
    outline: none;
  }
</style>

<!-- Chooses the Source: the record inside a report, a record of the server, or the live cluster. -->
<script lang="ts">
import Frame from "./components/Frame.svelte";
import Notice from "./components/Notice.svelte";
import { poll } from "./lib/query.svelte";
import { replace, route } from "./lib/router.svelte";
import { theme } from "./lib/theme.svelte";
import Pages from "./Pages.svelte";
import Login from "./pages/Login.svelte";
import Records from "./pages/Records.svelte";
import { liveSource } from "./source/live";
import { type JobRecord, parseRecord, recordedSource } from "./source/recorded";
import { api, login } from "./source/session.svelte";

const report = document.getElementById("mobula-record");
const session = $derived(login.current.state === "in" ? login.current.session : undefined);
const recordId = $derived(report ? "report" : session && route.param("record"));
const record = poll(
  () => recordId || undefined,
  async (id) => (report ? parseRecord(report.textContent ?? "") : api<JobRecord>(`records/${encodeURIComponent(id)}`)),
  { every: Number.POSITIVE_INFINITY },
);

/** Logs in with the code of a link from `mobula dashboard`, and takes the code out of the address. */
function useCode(): boolean {
  const code = /^#code=(.+)/.exec(location.hash)?.[1];
  if (!code || report) return false;
  replace("#/");
  login.enter(code);
  return true;
}

if (!report && !useCode()) login.check();

$effect(() => {
  if (login.current.state !== "unreachable") return;
  const timer = setTimeout(() => login.check(), 2000);
  return () => clearTimeout(timer);
});

$effect.pre(() => {
  document.documentElement.dataset.theme = theme.name;
});
</script>

<svelte:window onhashchange={useCode} />

{#if recordId}
  {#if record.data && !record.loading}
    {#key record.data}<Pages source={recordedSource(record.data)} record={record.data} {session} />{/key}
  {:else}
    <Frame {session} links={session ? [["records", "Records"]] : []}>
      {#if record.error}<Notice tone="bad">{record.error.message}</Notice>{:else}<p class="muted" aria-busy="true">Loading…</p>{/if}
    </Frame>
  {/if}
{:else if session?.mode === "records"}
  <Frame {session} links={[["records", "Records"]]}><Records /></Frame>
{:else if session}
  {#key session}<Pages source={liveSource(session)} {session} />{/key}
{:else}
  <Frame>
    {#if login.current.state === "out"}
      <Login message={login.current.message} />
    {:else if login.current.state === "unreachable"}
      <Notice tone="bad">{login.current.message} The page keeps trying.</Notice>
    {:else}
      <p class="muted" aria-busy="true">Loading…</p>
    {/if}
  </Frame>
{/if}

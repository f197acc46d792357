<!-- Shows the page that the address names, with data from one Source. -->
<script lang="ts">
import type { Component } from "svelte";

import Frame from "./components/Frame.svelte";
import Health from "./components/Health.svelte";
import Notice from "./components/Notice.svelte";
import { time } from "./lib/format";
import { base64 } from "./lib/ids";
import { provideSource } from "./lib/query.svelte";
import { href, route } from "./lib/router.svelte";
import Actor from "./pages/Actor.svelte";
import Actors from "./pages/Actors.svelte";
import Job from "./pages/Job.svelte";
import Libraries from "./pages/Libraries.svelte";
import Logs from "./pages/Logs.svelte";
import Memory from "./pages/Memory.svelte";
import Nodes from "./pages/Nodes.svelte";
import ObjectPage from "./pages/Object.svelte";
import Overview from "./pages/Overview.svelte";
import Profile from "./pages/Profile.svelte";
import Records from "./pages/Records.svelte";
import Submissions from "./pages/Submissions.svelte";
import Task from "./pages/Task.svelte";
import Tasks from "./pages/Tasks.svelte";
import Worker from "./pages/Worker.svelte";
import type { JobRecord } from "./source/recorded";
import type { Session } from "./source/session.svelte";
import type { Source } from "./source/source";

const { source, session, record }: { source: Source; session: Session | undefined; record?: JobRecord } = $props();
// svelte-ignore state_referenced_locally -- App creates a new instance of this component for each Source.
provideSource(source);

const DETAILS = new Map<string, Component<{ id: string }>>([
  ["job", Job],
  ["task", Task],
  ["actor", Actor],
  ["worker", Worker],
  ["object", ObjectPage],
]);

const sections = $derived(
  (
    [
      ["", record ? "Job" : "Overview", Overview, true],
      ["tasks", "Tasks", Tasks, true],
      ["actors", "Actors", Actors, true],
      ["nodes", "Nodes", Nodes, true],
      ["logs", "Logs", Logs, true],
      ["memory", "Memory", Memory, true],
      ["profile", "Profile", Profile, source.live],
      ["libraries", "Libraries", Libraries, true],
      ["submissions", "Submissions", Submissions, source.live && Boolean(session?.submissions)],
      ["records", "Records", Records, Boolean(session && (session.history || record))],
    ] satisfies [path: string, name: string, page: Component, offered: boolean][]
  ).filter(([, , , offered]) => offered),
);
const Section = $derived(sections.find(([path]) => path === route.page)?.[2]);
const Detail = $derived(DETAILS.get(route.page));
</script>

<Frame {session} links={sections.map(([path, name]) => [path, name])} remark={record && `Recorded at ${time(record.updatedUnixMs * 1e6)}`}>
  {#if record}
    {#each record.notes ?? [] as note}<Notice tone="warn">{note}</Notice>{/each}
    {#if !record.complete && !record.notes?.length}
      <Notice tone="warn">The job was still running when this record was last written.</Notice>
    {/if}
  {:else}
    <Health />
  {/if}
  {#key `${route.page}/${route.id}`}
    <svelte:boundary>
      {#if record && route.page === ""}
        <Job id={record.job} />
      {:else if Section}
        <Section />
      {:else if Detail && base64(route.id)}
        <Detail id={route.id} />
      {:else}
        <Notice tone="warn">There is no such page. An id has 32 or 40 hexadecimal digits. <a href={href("")}>Go to the first page.</a></Notice>
      {/if}
      {#snippet failed(error, reset)}
        <Notice tone="bad">This page cannot be shown: {error}. <button onclick={reset}>Try again</button></Notice>
      {/snippet}
    </svelte:boundary>
  {/key}
</Frame>

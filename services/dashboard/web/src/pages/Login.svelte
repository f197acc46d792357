<script lang="ts">
import Heading from "../components/Heading.svelte";
import Notice from "../components/Notice.svelte";
import { login } from "../source/session.svelte";

const { message }: { message: string } = $props();
let code = $state("");

function submit(event: SubmitEvent): void {
  event.preventDefault();
  login.enter(code.trim().replace(/^.*#code=/, ""));
  code = "";
}
</script>

<form class="stack" onsubmit={submit}>
  <Heading title="Log in" />
  {#if message}<Notice tone="warn">{message}</Notice>{/if}
  <p>Run this command on the machine of the node. It opens a link that logs you in.</p>
  <pre>mobula dashboard</pre>
  <label for="code">Or paste that link, its code, or a token:</label>
  <div>
    <input id="code" type="password" autocomplete="off" required bind:value={code} />
    <button class="primary">Log in</button>
  </div>
</form>

<style>
  form {
    width: min(440px, 100%);
    margin: 12vh auto 0;
    padding: 22px 24px 24px;
    border: 1px solid var(--line);
    border-radius: 10px;
    background: var(--card);
  }
  div {
    display: grid;
    grid-template-columns: 1fr auto;
    gap: 8px;
  }
</style>

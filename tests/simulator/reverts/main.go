// Command reverts shows that the simulator notices the loss of a safety check. It builds the simulator once for each
// check, without that check, and fails unless some run violates an invariant. It changes no file of the checkout.
//
//	make cluster-simulation-reverts [ONLY=TEXT]
//
// ONLY chooses the checks whose descriptions contain a text.
//
// Its arguments are the simulator's overlay file, and the command that builds the simulator, without the flags -overlay
// and -o.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// revert replaces the only occurrence of a text in a file.
type revert struct{ check, file, text, replacement string }

var reverts = []revert{
	{
		"the control plane refuses the commands of a dead node", "controlplane/state/nodes.go",
		"if s.sender == nil || c.GetRegisterNode() != nil {", "if true {",
	},
	{
		"a waiting actor keeps its job open", "controlplane/state/tables.go",
		"\t\tindex(&s.detachedByJob, string(r.GetJobId())+id, in)\n\t\treturn\n", "\t\treturn\n",
	},
	{
		"the holds of a closed link stay until they are renewed", "nodemanager/cluster/remoteobjects/holdkeeper.go",
		"\t\thk.await(s)\n", "",
	},
	{
		"the arguments of a lost detached actor stay for its restart",
		"nodemanager/cluster/remoteobjects/holdkeeper.go",
		"\t\t\thk.arguments.keep(s)\n",
		"",
	},
	{
		"an owner repeats the record of a death on another node", "nodemanager/cluster/recovery/actordeaths.go",
		"case !a.IsAway():", "case true:",
	},
	{
		"stored bytes are read only with the refs of their own run", "nodemanager/node/objects/table_earlier.go",
		"return header == nil || bytes", "return true || bytes",
	},
	{
		"a pull soon leaves a silent source that has died", "nodemanager/cluster/remoteobjects/locations_pull.go",
		"p.Optional || lc.peers.HasEverDied(p.Node)", "p.Optional || false",
	},
	{
		"the arguments of a lost actor are kept while it waits", "nodemanager/cluster/remoteobjects/argumentkeeper.go",
		"ak.Ctx.Err() == nil && ak.mayWait(lost.handles)", "false",
	},
	{
		"an owner ends the record of a dropped actor whose host is lost", "nodemanager/cluster/recovery/actordeaths.go",
		"ad.dropped.add(a)", "_ = ad.dropped",
	},
	{
		"an owner releases a handle that comes back at once", "nodemanager/cluster/remoteobjects/table_borrow.go",
		"if IsHandleOfLocal(x.Object) {", "if false {",
	},
	{
		"a host learns at the start that its actor is an orphan", "nodemanager/cluster/port_events.go",
		"\t\tc.Execution.Orphans.OnStartedOnPeer(kernel.ActorOf(e.Actor))\n", "",
	},
	{
		"a task waits for the owner of an input that has failed here",
		"nodemanager/cluster/recovery/holdrenewer_causes.go",
		"Kind != mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR &&", "Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD &&",
	},
	{
		"an actor restarts only after its host is declared dead",
		"nodemanager/cluster/recovery/hostfinder.go",
		"if !x.absent && !hf.peers.HasDied(x.host) {", "if x.absent = true; false {",
	},
	{
		"a task is replayed only by the holder that has won the claim",
		"nodemanager/cluster/recovery/objectclaimer.go",
		"if len(r.GetSubmit()) > 0 && !oc.isSelf(x.owners[oid]) {", "if false && r != nil {",
	},
	{
		"a ref is returned only after its record is committed", "nodemanager/cluster/remoteobjects/lineage.go",
		"latest = max(latest, lg.Write(o).Change())", "lg.Write(o)",
	},
	{
		"a host passes a handle on only after the actor is recorded",
		"nodemanager/cluster/remoteobjects/table_owners.go", "\trt.lineage.awaitActorRecords(l, refs)\n", "",
	},
	{
		"a holder has the spec of a released actor", "nodemanager/cluster/remoteobjects/lineage.go",
		".Recorded, lg.Write(o).Change())", ".Recorded)",
	},
	{
		"a holder waits for the record of a released actor", "nodemanager/cluster/recovery/actorhandover.go",
		"{ return ah.releasing[handle] }", "{ return false }",
	},
	{
		"a released actor is lost with its host", "controlplane/state/actors_claim.go",
		"isOwner && hasLostItsHost(s, actor):", "false:",
	},
	{
		"a node reports a death only after its renewals", "nodemanager/cluster/peers/deathsettler.go",
		"if ds.Loop.Now()-u.since < int64(ds.Limits.Settle) {", "if u == nil {",
	},
	{
		"the loser of a claim renews what the winner's task needs", "nodemanager/cluster/recovery/objectclaimer.go",
		"\t\tcase kernel.AwaitingOwner(o):\n", "\t\tcase false:\n",
	},
	{
		"a spread task is not sent to a silent node", "nodemanager/cluster/forward/spillback_spread.go",
		" || !sb.silence.mayUse(l)", "",
	},
	{
		"a record reaches the watches that it leaves", "controlplane/state/tables.go",
		"append(before, s.topicsOf(key)...)", "append(before[:0], s.topicsOf(key)...)",
	},
	{
		"a node watches the groups that it uses", "nodemanager/pure/grouprecords/table.go",
		"e.used && !e.own && !e.over", "false",
	},
	{
		"a watch does not skip forgotten changes", "controlplane/shardcore/history_topics.go",
		"if after < max(h.start, h.floors[bucketOf(t)]) {", "if false {",
	},
}

// durableReverts are found by the seeds whose actors have the option durable.
var durableReverts = []revert{
	{
		"an owner learns that its actor waits for a checkpoint", "nodemanager/cluster/forward/remoteactors.go",
		"if starts && m.GetDelay() != nil &&", "if false &&",
	},
	{
		"new code waits for the report of the earlier host", "nodemanager/cluster/recovery/replace_steps.go",
		"if m.GetIncarnation() < 2 {", "if m != nil {",
	},
	{
		"an actor without a state ends with its group", "nodemanager/node/execution/actors_restart.go",
		" || t.RefusedForGood() && t.EndsOnlyOnRequest()", "",
	},
	{
		"a host that becomes the owner stores a missing spec", "nodemanager/cluster/recovery/actorhandover.go",
		"\t\t\tah.restorable.onOwned(a)\n", "",
	},
	{
		"an owner leaves an actor of a removed group to its host", "nodemanager/node/execution/groups.go",
		" && !a.LeavesEndToHost(gt.Shared)", "",
	},
	{
		"a drain waits until another node has a large state", "nodemanager/cluster/checkpointfiles/repairer.go",
		"if others.lackCopy(f.places) {", "if f == nil {",
	},
	{
		"a declined handle keeps no error", "nodemanager/cluster/remoteobjects/table_return.go",
		"\t\trt.returner.withdrawHandle(l, t, o, failure)\n", "",
	},
	{
		"the moved calls of an ended job fail", "nodemanager/cluster/forward/callrouter.go",
		"\t\tcr.fail(r, r.Job.EndError())\n", "\t\t_ = r\n",
	},
	{
		"a durable call is answered only after its commit", "nodemanager/node/checkpoints/committer_commit.go",
		"\t\tcm.send(in, m)\n\t\treturn\n", "\t\tcm.onCommitted(in)\n\t\treturn\n",
	},
	{
		"a durable call that is retried does not run again", "nodemanager/node/checkpoints/calls.go",
		"\tcase verdict == durability.Run:\n", "\tcase verdict != durability.Forgotten:\n",
	},
}

// speculationReverts are found by the seeds whose tasks may have extra attempts.
var speculationReverts = []revert{
	{
		"the readers of an attempt over a closed link wait for the next one", "nodemanager/cluster/port_events.go",
		"\tc.Forwarding.Committer.BeforeSubmit(m)\n", "",
	},
	{
		"a drain waits for a holder whose link has closed", "nodemanager/node/execution/drainer.go",
		"l != nil && (!l.Job.Ended() || o.SharedAcrossJobs)", "l != nil && o == nil",
	},
	{
		"a holder claims an actor again after the loss of the winner", "nodemanager/cluster/recovery/objectclaimer.go",
		"before.GetIncarnation() != r.GetIncarnation()", "false",
	},
	{
		"the search for a copy waits for a silent node", "nodemanager/cluster/remoteobjects/copyfinder.go",
		"if !asked.heard[x.Lost.Ref()] {", "if false {",
	},
	{
		"a node resolves the result of an attempt only after its owner has accepted it",
		"nodemanager/node/execution/tasks_speculation.go",
		"case !t.MustCommit() || dp.objects.OnlyOwnerReads(t, results):", "case true:",
	},
	{
		"a task on a silent node gets an extra attempt", "nodemanager/pure/speculation/peer.go",
		"return p.probing && ", "return false && ",
	},
}

// These are the first seeds of the families that the two lists need.
const firstDurableSeed, firstSpeculationSeed = 1_000_000_000_001, 3_000_000_000_001

// The seeds run in batches, until one of them fails. After the first batch, each fixed example runs under two
// schedules. All scripted scenarios take minutes, so they run only after further batches.
const batchSeeds, seedsMax, batchesBeforeScripts = 250, 10_000, 4

func main() {
	failed := false
	for _, r := range slices.Concat(reverts, durableReverts, speculationReverts) {
		if !strings.Contains(r.check, os.Getenv("ONLY")) {
			continue
		}
		found, err := r.try(context.Background(), os.Args[1], os.Args[2:])
		if err != nil {
			failed, found = true, "FAIL: "+err.Error()
		}
		fmt.Printf("Without the check that %s:\n  %s\n", r.check, found) //nolint:forbidigo // This is main.
	}
	if failed {
		os.Exit(1) //nolint:forbidigo // This is main.
	}
}

// apply returns the file without the check. root is the root of the module.
func (r revert) apply(root string) (string, error) {
	source, err := os.ReadFile(filepath.Join(root, r.file))
	if count := strings.Count(string(source), r.text); err == nil && count != 1 {
		err = fmt.Errorf("%s has %q %d times: update the list of reverts", r.file, r.text, count)
	}
	return strings.Replace(string(source), r.text, r.replacement, 1), err
}

// try builds and runs the simulator without the check, and returns the first violation.
func (r revert) try(ctx context.Context, overlay string, build []string) (found string, err error) {
	dir, err := os.MkdirTemp("", "mobula-revert-")
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if overlay, err = r.extend(overlay, dir); err != nil {
		return "", err
	}
	simulator := filepath.Join(dir, "simulator.test")
	arguments := slices.Concat(build[1:], []string{"-overlay", overlay, "-o", simulator, "./tests/simulator"})
	if out, err := exec.CommandContext(ctx, build[0], arguments...).CombinedOutput(); err != nil {
		return "", fmt.Errorf("build: %w\n%s", err, out)
	}
	var runs [][]string
	first := 1
	if slices.Contains(durableReverts, r) {
		first = firstDurableSeed
	} else if slices.Contains(speculationReverts, r) {
		first = firstSpeculationSeed
	}
	for seed := first; seed < first+seedsMax; seed += batchSeeds {
		runs = append(runs, []string{
			"-test.run", "^TestSeeds$", "-reports", "0", "-seed", strconv.Itoa(seed), "-seeds",
			strconv.Itoa(batchSeeds),
		})
	}
	// The test of replays only compares two runs of a seed, so it would find nothing that the batches do not find.
	runs = slices.Insert(runs, batchesBeforeScripts, []string{"-test.skip", "^TestSeeds$|Replay"})
	runs = slices.Insert(runs, 1, []string{"-test.run", "^TestFixedFaultsStayFixed$", "-schedules", "2"})
	for _, flags := range runs {
		if found, err = runUntilViolation(ctx, simulator, flags); err != nil {
			return "", err
		} else if found != "" {
			return fmt.Sprintf("%s, with the flags %s", found, flags), nil
		}
	}
	return "", fmt.Errorf("no scripted scenario and none of %d seeds violates an invariant", seedsMax)
}

// extend writes an overlay into dir that also replaces the file, and returns its path.
func (r revert) extend(overlay, dir string) (string, error) {
	var files struct{ Replace map[string]string }
	encoded, err := os.ReadFile(overlay)
	if err != nil {
		return "", err
	}
	source, err := r.apply(".")
	if err := errors.Join(err, json.Unmarshal(encoded, &files)); err != nil {
		return "", err
	}
	overlay, files.Replace[r.file] = filepath.Join(dir, "overlay.json"), filepath.Join(dir, "source.txt")
	if encoded, err = json.Marshal(files); err != nil {
		return "", err
	}
	return overlay, errors.Join(os.WriteFile(overlay, encoded, 0o600),
		os.WriteFile(files.Replace[r.file], []byte(source), 0o600))
}

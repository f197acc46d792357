package main

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mobula-dev/mobula/agent"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

const (
	// problemsLast is how long a past problem of another job is reported, as on the dashboard's overview.
	problemsLast = time.Hour
	// problemsTimeout limits the search for problems.
	problemsTimeout = 8 * time.Second
	// problemRowsMax limits the events and the actors that are searched. It is the most that a listing has.
	problemRowsMax = 10_000
	// restartLookupsMax limits the restarts whose time is looked up. The others are reported without a time.
	restartLookupsMax = 100
)

// problem is something wrong that the counts of tasks do not show.
type problem struct {
	kind string
	job  []byte
	at   stamp // when it began or last happened; 0 if that is not known
	past bool  // whether it is over
	text string
}

// troubles are the problems of one job or of the cluster.
type troubles struct {
	problems  []problem
	libraries []*mobulav1.LibraryStatus // of all jobs
}

// fetchTroubles finds the problems of a job, or of all jobs if job is empty. For all jobs, it leaves out the problems
// that have been over for a long time, unless they belong to the job keep. now is the time of the node. cover
// learns which nodes have not answered.
func fetchTroubles(
	ctx context.Context, c *agent.Client, job, keep []byte, now time.Time, cover func(*mobulav1.Coverage),
) *troubles {
	ctx, cancel := context.WithTimeout(ctx, problemsTimeout)
	defer cancel()
	t := new(troubles)
	// Serve's document belongs to the job that has started the controller, which may be another one.
	libraries, librariesErr := c.ListLibraries(ctx, new(mobulav1.ListLibrariesRequest))
	events, eventsErr := c.ListEvents(ctx, &mobulav1.ListEventsRequest{
		Scope: mobulav1.Scope_SCOPE_CLUSTER, JobId: job, ProblemsOnly: true, Limit: problemRowsMax,
	})
	restarts, unchecked, actorsErr := fetchRestarts(ctx, c, job)
	cover(libraries.GetCoverage())
	cover(events.GetCoverage())
	t.libraries = libraries.GetStatuses()
	var found []problem
	for _, status := range t.libraries {
		found = append(found, serveProblems(status, job, now)...)
	}
	isOld := func(at stamp, of []byte) bool {
		return len(job) == 0 && at != 0 && now.Sub(time.Unix(0, int64(at))) > problemsLast && !slices.Equal(of, keep)
	}
	t.problems = slices.Concat(
		slices.DeleteFunc(found, func(p problem) bool { return p.past && isOld(p.at, p.job) }),
		workerProblems(slices.DeleteFunc(events.GetEvents(), func(e *mobulav1.EventInfo) bool {
			return isOld(stamp(e.GetUnixNs()), e.GetJobId())
		})),
		restartProblems(slices.DeleteFunc(restarts, func(r restart) bool { return isOld(r.at, r.actor.GetJobId()) })),
	)
	if unchecked > 0 {
		text := fmt.Sprintf("The search for restarts has left out %s", counted(unchecked, "older actor"))
		t.problems = append(t.problems, problem{kind: "unchecked", text: text})
	}
	// The counts of tasks are still of use, for example while the control plane has no leader.
	if err := cmp.Or(librariesErr, eventsErr, actorsErr); err != nil {
		text := "Some checks got no answer, so there may be more problems: " + firstLine(err.Error())
		t.problems = append(t.problems, problem{kind: "unchecked", text: text})
	}
	return t
}

// workerProblems returns a problem for the workers of each job that have died, and one for those that were killed for
// lack of memory. The events are in the order of the list, the newest first.
func workerProblems(events []*mobulav1.EventInfo) []problem {
	deaths := slices.DeleteFunc(events, func(e *mobulav1.EventInfo) bool {
		return e.GetSource() != mobulav1.EventSource_EVENT_SOURCE_WORKER ||
			e.GetSeverity() != mobulav1.EventSeverity_EVENT_SEVERITY_ERROR
	})
	var found []problem
	for _, group := range groupBy(deaths, func(e *mobulav1.EventInfo) string {
		return string(e.GetJobId()) + e.GetKind().String()
	}) {
		latest, kind, who := group[0], "killed_worker", "A worker has died"
		if latest.GetKind() == mobulav1.EventKind_EVENT_KIND_OUT_OF_MEMORY {
			kind = "out_of_memory"
		}
		if len(group) > 1 {
			who = fmt.Sprintf("%d workers have died, the latest", len(group))
		}
		reason := firstLine(strings.TrimPrefix(latest.GetMessage(), "worker exited: "))
		text := fmt.Sprintf("%s on node %.4x (pid %d): %s", who, latest.GetNodeId(), latest.GetPid(), reason)
		found = append(found, problem{kind, latest.GetJobId(), stamp(latest.GetUnixNs()), true, text})
	}
	return found
}

// restart is an actor that has restarted for another reason than a drain.
type restart struct {
	actor *mobulav1.ActorRecord
	at    stamp // when the latest restart began; 0 if no node remembers that
}

// fetchRestarts returns the restarted actors of a job or of all jobs, and how many live actors it has not checked.
func fetchRestarts(ctx context.Context, c *agent.Client, job []byte) ([]restart, uint64, error) {
	q := &query{scope: mobulav1.Scope_SCOPE_CLUSTER, job: job, limit: problemRowsMax, newest: true}
	newest, err := listActors(ctx, c, q)
	if err != nil {
		return nil, 0, err
	}
	rows, unchecked := newest.rows, uint64(0)
	if newest.total > uint64(len(rows)) {
		q.state = int32(mobulav1.ActorStatus_ACTOR_STATUS_ALIVE)
		live, err := listActors(ctx, c, q)
		if err != nil {
			return nil, 0, err
		}
		rows, unchecked = append(rows, live.rows...), live.total-min(live.total, uint64(len(live.rows)))
	}
	var found []restart
	seen := make(map[string]bool)
	for _, row := range rows {
		actor := row.GetRecord()
		if actor.GetRestarts() <= actor.GetSpared() || seen[string(actor.GetActorId())] {
			continue
		}
		seen[string(actor.GetActorId())] = true
		r := restart{actor, stamp(actor.GetEndedUnixNs())}
		if len(found) < restartLookupsMax {
			// An actor has the id of its constructor, which is submitted again for each restart.
			constructor, err := c.GetTask(ctx, &mobulav1.GetTaskRequest{Scope: q.scope, TaskId: actor.GetActorId()})
			if err == nil && constructor.GetTask().GetAttempt() > 1 {
				r.at = stamp(constructor.GetTask().GetSubmittedUnixNs())
			}
		}
		found = append(found, r)
	}
	return found, unchecked, nil
}

// restartProblems returns a problem for each class of actors in each job.
func restartProblems(restarts []restart) []problem {
	slices.SortStableFunc(restarts, func(a, b restart) int { return cmp.Compare(b.at, a.at) })
	var found []problem
	for _, group := range groupBy(restarts, func(r restart) string {
		return string(r.actor.GetJobId()) + r.actor.GetClass()
	}) {
		latest, times := group[0].actor, uint32(0)
		for _, r := range group {
			times += r.actor.GetRestarts() - r.actor.GetSpared()
		}
		text := fmt.Sprintf("An actor of %s has restarted ", latest.GetClass())
		if len(group) > 1 {
			text = fmt.Sprintf("%d actors of %s have restarted ", len(group), latest.GetClass())
		}
		if times == 1 {
			text += "once"
		} else {
			text += counted(times, "time")
		}
		// The cause of a dead actor is that of its death.
		if cause := latest.GetCause().GetMessage(); cause != "" && latest.GetEndedUnixNs() == 0 {
			text += ": " + firstLine(cause)
		}
		found = append(found, problem{"restarted_actor", latest.GetJobId(), group[0].at, true, text})
	}
	return found
}

func (t *troubles) print(out *textWriter) {
	if len(t.problems) > 0 {
		out.printf("Problems:\n")
		out.keep(writeTable(out.w, problemColumns(), t.problems))
		out.printf("\n")
	}
}

func problemColumns() []column[problem] {
	return []column[problem]{
		{"PROBLEM", "kind", func(p problem) any { return p.kind }},
		{"AGE", "time", func(p problem) any { return p.at }},
		{"JOB", "", func(p problem) any { return fmt.Sprintf("%.4x", p.job) }},
		{"", "job_id", func(p problem) any { return hex.EncodeToString(p.job) }},
		{"DETAIL", "message", func(p problem) any { return p.text }},
	}
}

// groupBy returns the items with equal keys, in the order of their first items.
func groupBy[T any](items []T, key func(T) string) [][]T {
	var groups [][]T
	index := make(map[string]int)
	for _, item := range items {
		i, ok := index[key(item)]
		if !ok {
			i, index[key(item)], groups = len(groups), len(groups), append(groups, nil)
		}
		groups[i] = append(groups[i], item)
	}
	return groups
}

func firstLine(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	return line
}

func counted[N int | uint32 | uint64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

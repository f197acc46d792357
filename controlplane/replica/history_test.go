package replica

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/anishathalye/porcupine"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/tests/framework/long"
)

// op is what a client does to one key, name, node or job.
type op struct {
	subject string
	verb    string
	n       uint64 // A value, an actor, an epoch.
	version uint64
}

// outcome is what it is told.
type outcome struct {
	code    mobulav1.ResultCode
	n       uint64
	version uint64
}

// fact is all that is true of a subject, as a dumb model has it.
type fact struct {
	n       uint64 // A key's value, a name's actor, a node's epoch, a job's actors as bits.
	version uint64
	exists  bool
	ended   bool
}

const (
	codeAbsent   = mobulav1.ResultCode_RESULT_CODE_NOT_FOUND
	codeExists   = mobulav1.ResultCode_RESULT_CODE_ALREADY_EXISTS
	codeEnded    = mobulav1.ResultCode_RESULT_CODE_ENDED
	codeConflict = mobulav1.ResultCode_RESULT_CODE_CONFLICT
)

// standing is the code for something that needs the subject alive.
func (f fact) standing() mobulav1.ResultCode {
	switch {
	case !f.exists:
		return codeAbsent
	case f.ended:
		return codeEnded
	}
	return codeOK
}

// step reports whether an outcome is right, and returns what is true afterwards.
func (f fact) step(in op, out outcome) (bool, fact) {
	want, next := outcome{code: codeOK}, f
	switch in.verb {
	case "put", "swap":
		if in.verb == "swap" && (!f.exists || in.version != f.version) {
			return out.code == codeAbsent && !f.exists || out.code == codeConflict && f.exists, f
		}
		return out.code == codeOK && out.version > f.version, fact{n: in.n, version: out.version, exists: true}
	case "delete":
		want.code, next = f.standing(), fact{version: f.version}
	case "get", "look up":
		if want.code = f.standing(); f.exists {
			want.n, want.version = f.n, f.version
		}
	case "claim":
		if f.exists {
			want = outcome{code: codeExists, n: f.n}
		} else {
			want.n, next = in.n, fact{n: in.n, exists: true}
		}
	case "release":
		if f.n != in.n {
			return out.code != codeOK, f
		}
		next = fact{}
	case "register":
		want.n, next = f.n+1, fact{n: f.n + 1, exists: true}
	case "beat", "give up":
		if in.n != f.n || f.standing() != codeOK {
			return out.code != codeOK, f
		}
		next.ended = in.verb == "give up"
	case "start":
		if next.exists = true; f.exists {
			want.code = codeExists
		}
	case "finish":
		want.code, next.ended = f.standing(), f.exists
	case "create":
		if want.code = f.standing(); f.n&(1<<in.n) != 0 {
			want.code = codeExists
		} else if want.code == codeOK {
			next.n |= 1 << in.n
		}
	case "ask":
		if want.code = f.standing(); f.n&(1<<in.n) == 0 {
			want.code = codeAbsent
		}
	}
	return out == want, next
}

// history is what clients did, by subject. Its clock is a counter, because much happens within one moment of virtual
// time.
type history struct {
	clock atomic.Int64

	mu  sync.Mutex
	ops map[string][]porcupine.Operation
}

// check returns how many operations there were, and those of the first subject for which no order explains what the
// clients were told.
func (h *history) check() (ops int, violation string) {
	model := porcupine.Model{
		Init: func() any { return fact{} },
		//nolint:errcheck // Nothing else is recorded.
		Step: func(f, in, out any) (bool, any) { return f.(fact).step(in.(op), out.(outcome)) },
	}
	for _, subject := range slices.Sorted(maps.Keys(h.ops)) {
		if ops += len(h.ops[subject]); !porcupine.CheckOperations(model, h.ops[subject]) {
			var b strings.Builder
			for _, o := range h.ops[subject] {
				fmt.Fprintf(&b, "%6d %6d %+v -> %+v\n", o.Call, o.Return, o.Input, o.Output)
			}
			return ops, b.String()
		}
	}
	return ops, ""
}

// client does one thing after the other, at any server, and repeats each until it is answered.
type client struct {
	*history
	id          int
	machines    []*machine
	random      *rand.Rand
	consistency mobulav1.Consistency
	sequence    uint64
	seen        map[string]outcome // The last that was read of each subject.
}

// actorsPerJob are so many that a job has some in each shard.
const actorsPerJob = 16

// act does one thing. Jobs are numbered by the time, so that the clients meet at them.
func (c *client) act(ctx context.Context, elapsed time.Duration) {
	c.sequence++
	pick := func(verbs ...string) string { return verbs[c.random.IntN(len(verbs))] }
	in, number := op{n: uint64(c.id)*1_000_000 + c.sequence}, 10+c.random.IntN(2)
	switch c.random.IntN(5) {
	case 0:
		in.subject, in.verb = fmt.Sprint("key ", number), pick("put", "swap", "delete", "get", "get")
		in.version = max(1, c.seen[in.subject].version)
	case 1:
		if in.subject, in.verb = fmt.Sprint("name ", number),
			pick("claim", "release", "look up"); in.verb == "release" {
			in.n = max(1, c.seen[in.subject].n)
		}
	case 2:
		in.subject, in.verb = fmt.Sprint("node ", number), pick("register", "give up", "beat", "beat")
		in.n = max(1, c.seen[in.subject].n)
	default:
		number += int(elapsed / (2 * time.Second))
		in.subject, in.verb = fmt.Sprint("job ", number),
			pick("start", "start", "create", "create", "create", "create", "ask", "ask", "ask", "ask", "finish")
		in.n = c.random.Uint64N(actorsPerJob)
	}
	called := c.clock.Add(1)
	for try := 0; ctx.Err() == nil; try++ {
		out, err := c.try(ctx, in, number)
		if err == nil {
			c.record(called, in, out)
			return
		}
		if try == 0 && notExecuted(err) { // It is left out of the history, which is wrong if it has happened after all.
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func (c *client) record(called int64, in op, out outcome) {
	if out.n != 0 || out.version != 0 {
		c.seen[in.subject] = out
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ops[in.subject] = append(c.ops[in.subject], porcupine.Operation{
		Input: in, Output: out, Call: called, Return: c.clock.Add(1),
	})
}

func notExecuted(err error) bool {
	return slices.ContainsFunc(status.Convert(err).Details(), func(d any) bool {
		e, ok := d.(*mobulav1.ErrorValue)
		return ok && e.GetExecution() == mobulav1.Execution_EXECUTION_NOT_EXECUTED
	})
}

func (c *client) try(ctx context.Context, in op, number int) (outcome, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(1+c.random.IntN(700))*time.Millisecond)
	defer cancel()
	at := c.machines[c.random.IntN(len(c.machines))].control()
	switch in.verb {
	case "get":
		return c.read(ctx, at, keyOf(in.subject))
	case "look up":
		return c.read(ctx, at, &mobulav1.RecordKey{
			Table: mobulav1.Table_TABLE_NAMES, Namespace: "ns", Name: in.subject,
		})
	case "ask":
		return c.read(ctx, at, &mobulav1.RecordKey{
			Table: mobulav1.Table_TABLE_ACTORS, Id: id16(number*actorsPerJob + int(in.n)),
		})
	case "beat":
		_, err := at.Beat(ctx, &mobulav1.BeatRequest{Ref: ref(number, in.n)})
		if code := status.Code(err); code == codes.NotFound || code == codes.FailedPrecondition {
			return outcome{code: codeEnded}, nil
		}
		return outcome{code: codeOK}, err
	}
	command := commandOf(in, number)
	command.Sequence = c.sequence
	answer, err := at.ApplyCommands(ctx, &mobulav1.ApplyCommandsRequest{
		Batch: &mobulav1.Batch{ClientId: id16(-c.id), Acked: c.sequence - 1, Commands: []*mobulav1.Command{command}},
	})
	if err != nil {
		return outcome{}, err
	}
	r := answer.GetResult().GetResults()[0]
	if in.verb == "claim" {
		return outcome{code: r.GetCode(), n: numberOf(r.GetActorId())}, nil
	}
	return outcome{code: r.GetCode(), n: r.GetEpoch(), version: r.GetVersion()}, nil
}

func commandOf(in op, number int) *mobulav1.Command {
	switch in.verb {
	case "put":
		return put(in.subject, fmt.Sprint(in.n))
	case "swap":
		c := put(in.subject, fmt.Sprint(in.n))
		c.GetPutKey().Condition, c.GetPutKey().Version = mobulav1.PutKey_CONDITION_VERSION, in.version
		return c
	case "delete":
		return &mobulav1.Command{
			Kind: &mobulav1.Command_DeleteKey{DeleteKey: &mobulav1.DeleteKey{Namespace: "ns", Key: in.subject}},
		}
	case "claim":
		c := createActor(int(in.n), 2)
		c.GetCreateActor().Namespace, c.GetCreateActor().Name = "ns", in.subject
		return c
	case "release":
		return endActor(id16(int(in.n)))
	case "register":
		return register(number)
	case "give up":
		return &mobulav1.Command{
			Kind: &mobulav1.Command_MarkNodeDead{
				MarkNodeDead: &mobulav1.MarkNodeDead{Ref: ref(number, in.n), Cause: exited()},
			},
		}
	case "start":
		return startJob(number)
	case "finish":
		return finishJob(number)
	default:
		return createActor(number*actorsPerJob+int(in.n), number)
	}
}

func (c *client) read(ctx context.Context, at controlService, key *mobulav1.RecordKey) (outcome, error) {
	answer, err := at.GetRecords(ctx,
		&mobulav1.GetRecordsRequest{Consistency: c.consistency, Keys: []*mobulav1.RecordKey{key}})
	if err != nil {
		return outcome{}, err
	}
	switch r := answer.GetRecords()[0]; {
	case r.GetKind() == nil:
		return outcome{code: codeAbsent}, nil
	case r.GetActor().GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_DEAD:
		return outcome{code: codeEnded}, nil
	default:
		return outcome{
			code:    codeOK,
			n:       numberOf(r.GetKey().GetValue()) + numberOf(r.GetName().GetActorId()),
			version: r.GetKey().GetVersion(),
		}, nil
	}
}

func numberOf(digits []byte) (n uint64) {
	for _, d := range digits {
		n = 10*n + uint64(d-'0')
	}
	return n
}

// traffic starts clients. The function that it returns lets them finish what they have begun, and returns what they
// did.
func (r *rig) traffic(seed uint64, consistency mobulav1.Consistency) (finish func() *history) {
	r.apply(r.machines[0], work(0)...)
	h, began := &history{ops: make(map[string][]porcupine.Operation)}, time.Now()
	var over atomic.Bool
	var busy atomic.Int32
	for id := 1; id <= 6; id++ {
		c := &client{
			history:     h,
			id:          id,
			machines:    r.machines,
			random:      rand.New(rand.NewPCG(seed, uint64(id))),
			consistency: consistency,
			seen:        map[string]outcome{},
		}
		busy.Add(1)
		r.wg.Go(func() {
			defer busy.Add(-1)
			for !over.Load() && r.ctx.Err() == nil {
				c.act(r.ctx, time.Since(began))
				if c.random.IntN(3) == 0 { // In bursts that begin together, so that operations overlap.
					time.Sleep(250*time.Millisecond - time.Since(began)%(250*time.Millisecond))
				}
			}
		})
	}
	return func() *history {
		over.Store(true)
		r.eventually("all clients are answered", func() bool { return busy.Load() == 0 })
		return h
	}
}

// TestHistoryOfStaleReadsIsRefused shows that the check can fail.
func TestHistoryOfStaleReadsIsRefused(t *testing.T) {
	t.Parallel()
	long.UnderRace(t, "it checks a history for seconds")
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		all := r.cluster(3, 1)
		finish := r.traffic(1, mobulav1.Consistency_CONSISTENCY_STALE)
		r.sever(all[2], true, true)
		time.Sleep(20 * time.Second)
		if ops, violation := finish().check(); violation == "" {
			t.Errorf("%d operations with reads at a server that is cut off pass as linearizable", ops)
		}
	})
}

package replica

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mobula-dev/mobula/controlplane/shard"
	serversv1 "github.com/mobula-dev/mobula/gen/mobula/servers/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backupfiles"
	"github.com/mobula-dev/mobula/tests/framework/leakcheck"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

var verbose = flag.Bool("logs", false, "print what the servers log")

func TestMain(m *testing.M) { leakcheck.Main(m) }

const codeOK = mobulav1.ResultCode_RESULT_CODE_OK

// rig is a cluster of servers with real directories, in a world.
type rig struct {
	world
	t        *testing.T
	ctx      context.Context // Ends before the servers do.
	root     string
	lease    time.Duration
	machines []*machine
	clients  atomic.Int64
	replies  replyFaults
}

// machine is what outlasts a process.
type machine struct {
	name, address, dir string
	join               []string
	shards             int
	reserve            uint64
	files              func() backupfiles.Source
	slow               time.Duration           // What a write takes when a process starts.
	now                atomic.Pointer[process] // The last one that was started.
}

func (m *machine) process() *process       { return m.now.Load() }
func (m *machine) control() controlService { return m.process().controlService() }
func (m *machine) admin() serversService   { return serversService{s: m.process().Server} }

// newRig returns a rig without machines. It needs the virtual time of synctest.
func newRig(t *testing.T) *rig {
	t.Helper()
	r := &rig{t: t, ctx: t.Context(), root: t.TempDir()}
	r.listening, r.cut, r.deaf, r.latency = map[string]*process{}, map[[2]string]bool{}, map[string]bool{},
		200*time.Microsecond
	t.Cleanup(func() {
		r.kill(r.machines...)
		r.wg.Wait()
		time.Sleep(time.Minute) // What the Raft library has left waiting for a timer ends.
	})
	return r
}

// machine adds a machine that would join those before it.
func (r *rig) machine() *machine {
	name := string(rune('a' + len(r.machines)))
	m := &machine{name: name, address: name + ":1", dir: filepath.Join(r.root, name), join: r.addresses()}
	r.machines = append(r.machines, m)
	return m
}

func (r *rig) addresses() (all []string) {
	for _, m := range r.machines {
		all = append(all, m.address)
	}
	return all
}

// cluster starts servers, one after the other.
func (r *rig) cluster(servers, shards int) []*machine {
	r.t.Helper()
	for range servers {
		m := r.machine()
		m.shards, shards = shards, 0
		r.start(m)
	}
	return slices.Clone(r.machines)
}

func (r *rig) open(m *machine) error {
	p := &process{address: m.address}
	p.slow.Store(int64(m.slow))
	cfg := Config{
		Dir: m.dir, Lease: r.lease, DiskReserve: m.reserve, SnapshotBytes: 4 << 10,
		Network:    &Network{Name: m.name, Address: m.address, Dial: r.dialer(p), Join: m.join},
		Shards:     m.shards,
		ActorFiles: m.files,
		intercept:  r.replies.intercept,
		adjust: func(c *shard.Config) {
			c.TrailingEntries, c.Fault = 16, r.disk(p, c.Dir)
			c.Now = func() time.Time { return time.Now().Add(time.Duration(p.skew.Load())) }
		},
	}
	if *verbose {
		cfg.Logger = slog.New(slog.NewTextHandler(r.t.Output(),
			&slog.HandlerOptions{Level: slog.LevelDebug})).With("at", m.name)
	}
	var err error
	if p.Server, err = Open(r.t.Context(), cfg); err == nil {
		m.now.Store(p)
		r.set(func() { r.listening[m.address] = p })
	}
	return err
}

func (r *rig) ready(m *machine) error {
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
	defer cancel()
	return m.process().Ready(ctx)
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) start(machines ...*machine) {
	r.t.Helper()
	for _, m := range machines {
		r.must(r.open(m))
	}
	for _, m := range machines {
		r.must(r.ready(m))
	}
}

// kill ends processes at one moment, without a word to the others or another write to their logs.
func (r *rig) kill(machines ...*machine) {
	r.t.Helper()
	machines = slices.DeleteFunc(slices.Clone(machines), func(m *machine) bool { return m.process() == nil })
	for _, m := range machines {
		r.set(func() { m.process().dead.Store(true) })
		m.process().abort(errDead)
	}
	synctest.Wait()
	for _, m := range machines {
		if err := m.process().Close(); err != nil {
			r.t.Errorf("close %s: %v", m.name, err)
		}
		if dir := m.process().torn.Swap(nil); dir != nil {
			r.must(tear(*dir))
		}
	}
}

// heal ends all faults but deaths.
func (r *rig) heal() {
	r.set(func() {
		clear(r.cut)
		clear(r.deaf)
		for _, p := range r.listening {
			p.paused.Store(false)
			p.hanging.Store(false)
			p.slow.Store(0)
		}
	})
}

// sever cuts a machine off from the others, in the directions that are wanted.
func (r *rig) sever(m *machine, in, out bool) {
	r.set(func() {
		for _, other := range r.machines {
			r.cut[[2]string{other.address, m.address}], r.cut[[2]string{m.address, other.address}] = in, out
		}
	})
}

// eventually waits, in virtual time.
func (r *rig) eventually(what string, holds func() bool) {
	r.t.Helper()
	wait.Every(50*time.Millisecond).Until(r.t, what, holds)
}

func (r *rig) running() []*machine {
	return slices.DeleteFunc(slices.Clone(r.machines), func(m *machine) bool {
		return m.process() == nil || m.process().running.Err() != nil
	})
}

// roles returns the leader of shard 0, and the others that run.
func (r *rig) roles() (leader *machine, followers []*machine) {
	r.t.Helper()
	r.eventually("one leader", func() bool {
		leader, followers = nil, nil
		for _, m := range r.running() {
			if m.process().zero().Leads() {
				leader = m
			} else {
				followers = append(followers, m)
			}
		}
		return len(followers) == len(r.running())-1
	})
	return leader, followers
}

// converge waits until all servers that run have applied the same entries, and hold the same bytes, in all shards.
func (r *rig) converge() {
	r.t.Helper()
	r.eventually("equal replicas", func() bool {
		var states []string
		for _, m := range r.running() {
			var shards []any
			for _, g := range m.process().groups() {
				shards = append(shards, g.Stale().Hash(), g.Local().Status().Applied)
			}
			states = append(states, fmt.Sprint(shards))
		}
		return len(slices.Compact(states)) == 1
	})
}

func (r *rig) servers(m *machine) *serversv1.ListServersResponse {
	r.t.Helper()
	list, err := m.admin().ListServers(r.t.Context(), nil)
	r.must(err)
	return list
}

// batch numbers commands, as those of a new client.
func (r *rig) batch(commands ...*mobulav1.Command) *mobulav1.ApplyCommandsRequest {
	for i, c := range commands {
		c.Sequence = uint64(i + 1)
	}
	return &mobulav1.ApplyCommandsRequest{
		Batch: &mobulav1.Batch{ClientId: id16(int(r.clients.Add(1))), Commands: commands},
	}
}

// send applies a batch that must succeed.
func (r *rig) send(m *machine, batch *mobulav1.ApplyCommandsRequest) []*mobulav1.CommandResult {
	r.t.Helper()
	answer, err := m.control().ApplyCommands(r.t.Context(), batch)
	r.must(err)
	for i, result := range answer.GetResult().GetResults() {
		if result.GetCode() != codeOK {
			r.t.Fatalf("%v: %v", batch.GetBatch().GetCommands()[i], result)
		}
	}
	return answer.GetResult().GetResults()
}

func (r *rig) apply(m *machine, commands ...*mobulav1.Command) []*mobulav1.CommandResult {
	r.t.Helper()
	return r.send(m, r.batch(commands...))
}

func get(ctx context.Context, m *machine, key *mobulav1.RecordKey) (*mobulav1.Record, error) {
	answer, err := m.control().GetRecords(ctx, &mobulav1.GetRecordsRequest{Keys: []*mobulav1.RecordKey{key}})
	if err != nil {
		return nil, err
	}
	return answer.GetRecords()[0], nil
}

func (r *rig) wantKey(m *machine, key, want string) {
	r.t.Helper()
	record, err := get(r.t.Context(), m, keyOf(key))
	r.must(err)
	if got := string(record.GetKey().GetValue()); got != want {
		r.t.Fatalf("%s has %q under %q, want %q", m.name, got, key, want)
	}
}

// wantLive counts the records of a table that have not ended, in small pages.
func (r *rig) wantLive(m *machine, table mobulav1.Table, want int) {
	r.t.Helper()
	got, req := 0, &mobulav1.ListRecordsRequest{Prefix: &mobulav1.RecordKey{Table: table}, PageSize: 7, LiveOnly: true}
	for more := true; more; more = req.PageToken != nil {
		page, err := m.control().ListRecords(r.t.Context(), req)
		r.must(err)
		got, req.PageToken = got+len(page.GetRecords()), page.GetNextPageToken()
	}
	if got != want {
		r.t.Fatalf("%s lists %d in %v, want %d", m.name, got, table, want)
	}
}

func id16(n int) []byte { return fmt.Appendf(nil, "%016d", n) }

func ref(node int, epoch uint64) *mobulav1.NodeRef {
	return &mobulav1.NodeRef{NodeId: id16(node), Epoch: epoch}
}

func keyOf(key string) *mobulav1.RecordKey {
	return &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_KEYS, Namespace: "ns", Name: key}
}

func put(key, value string) *mobulav1.Command {
	return &mobulav1.Command{
		Kind: &mobulav1.Command_PutKey{PutKey: &mobulav1.PutKey{Namespace: "ns", Key: key, Value: []byte(value)}},
	}
}

func register(node int) *mobulav1.Command {
	return &mobulav1.Command{
		Kind: &mobulav1.Command_RegisterNode{RegisterNode: &mobulav1.RegisterNode{Ref: ref(node, 0)}},
	}
}

func startJob(job int) *mobulav1.Command {
	return &mobulav1.Command{
		Kind: &mobulav1.Command_StartJob{
			StartJob: &mobulav1.StartJob{JobId: id16(job), Namespace: "ns", Node: ref(1, 1)},
		},
	}
}

func exited() *mobulav1.Cause { return &mobulav1.Cause{Kind: mobulav1.CauseKind_CAUSE_KIND_EXITED} }

func finishJob(job int) *mobulav1.Command {
	return &mobulav1.Command{
		Kind: &mobulav1.Command_FinishJob{
			FinishJob: &mobulav1.FinishJob{
				JobId: id16(job), Status: mobulav1.JobStatus_JOB_STATUS_SUCCEEDED, Cause: exited(),
			},
		},
	}
}

func createActor(actor, job int) *mobulav1.Command {
	return &mobulav1.Command{
		Kind: &mobulav1.Command_CreateActor{
			CreateActor: &mobulav1.CreateActor{ActorId: id16(actor), JobId: id16(job), Class: "C", Node: ref(1, 1)},
		},
	}
}

func endActor(actor []byte) *mobulav1.Command {
	return &mobulav1.Command{
		Kind: &mobulav1.Command_EndActor{EndActor: &mobulav1.EndActor{ActorId: actor, NoRestart: true}},
	}
}

// work is node 1, job 2, and actors from 100 on.
func work(actors int) []*mobulav1.Command {
	commands := []*mobulav1.Command{register(1), startJob(2)}
	for i := range actors {
		commands = append(commands, createActor(100+i, 2))
	}
	return commands
}

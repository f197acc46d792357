package state

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// sharding is what a state keeps because there are other servers and shards; StateHeader says what the fields mean.
type sharding struct {
	layout          *mobulav1.Layout
	clusterRevision uint64
	adoptAttempt    uint64
	adoptParts      uint64
}

// ownClient sends the commands about servers and shards. Repeating one of them does no harm, so their results are not
// remembered.
const ownClient = "the shard itself"

// OwnBatch returns the batch in which the control plane sends a command of its own.
func OwnBatch(c *mobulav1.Command) *mobulav1.Batch {
	return &mobulav1.Batch{ClientId: []byte(ownClient), Commands: []*mobulav1.Command{{Sequence: 1, Kind: c.GetKind()}}}
}

// IsOwn reports whether only the control plane may send a batch.
func IsOwn(b *mobulav1.Batch) bool {
	return string(b.GetClientId()) == ownClient || slices.ContainsFunc(b.GetCommands(), func(c *mobulav1.Command) bool {
		switch c.GetKind().(type) {
		case *mobulav1.Command_SetLimits, *mobulav1.Command_SetLayout, *mobulav1.Command_Split,
			*mobulav1.Command_Adopt, *mobulav1.Command_Mirror:
			return true
		default:
			return false
		}
	})
}

// Layout returns which servers and shards there shall be; nil if that was never said. Only shard 0 knows.
func (v *View) Layout() *mobulav1.Layout { return v.layout }

// Shards returns how many shards serve. Only shard 0 knows.
func (v *View) Shards() int {
	n := 1
	for _, shard := range v.layout.GetShards() {
		if shard.GetServing() {
			n++
		}
	}
	return n
}

// setLayout replaces the layout by its next version.
func (s *State) setLayout(next *mobulav1.Layout) *mobulav1.CommandResult {
	if next.GetVersion() != s.layout.GetVersion()+1 {
		return refuse(mobulav1.ResultCode_RESULT_CODE_CONFLICT, "layout %d does not follow layout %d",
			next.GetVersion(), s.layout.GetVersion())
	}
	s.advance()
	s.layout = next
	return ok()
}

func validateLayout(l *mobulav1.Layout) error {
	if len(l.GetServers()) > MaxServers || len(l.GetShards()) >= MaxShards || len(l.GetRemoved()) > MaxRemoved {
		return invalid("a control plane has at most %d servers and %d shards, and remembers %d removed servers",
			MaxServers, MaxShards, MaxRemoved)
	}
	var err error
	for _, r := range l.GetServers() {
		err = first(err, checkName("server id", r.GetId()), checkText("server name", r.GetName()),
			checkText("server address", r.GetAddress()))
	}
	ids := l.GetRemoved()
	for _, r := range l.GetShards() {
		if n := len(r.GetFounders()); n == 0 || n > MaxServers {
			return invalid("a shard has %d founders, want 1 to %d", n, MaxServers)
		}
		ids = slices.Concat(ids, r.GetFounders())
	}
	for _, id := range ids {
		err = first(err, checkName("server id", id))
	}
	return err
}

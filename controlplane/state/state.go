package state

import (
	"errors"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/topic"
)

// ErrHalt is matched by every HaltError.
var ErrHalt = errors.New("state machine halted")

// HaltError says that an entry was written by a newer version of these rules. Nothing of the entry was applied, and
// nothing after it may be.
type HaltError struct{ reason string }

// Error says what is unknown and what to do.
func (e *HaltError) Error() string {
	return "state machine halted: " + e.reason + "; run the version of mobula that wrote it, or a newer one"
}

// Is reports that every HaltError is ErrHalt.
func (e *HaltError) Is(target error) bool { return target == ErrHalt }

// Change is one record that a command made, changed or deleted, as watchers see it.
type Change struct {
	// Table and Key say where it is; Key is the table's own encoding, which prefixes from Prefix match.
	Table mobulav1.Table
	Key   string
	// Event is what watchers are sent. It is shared and must not be changed.
	Event *mobulav1.RecordEvent
	// Topics are those that the record was in before the change, or is in after it. Each occurs once.
	Topics []topic.Topic
}

// Outcome is what applying an entry did.
type Outcome struct {
	// Results answer the entry's batches, in order. They are shared with the state and must not be changed.
	Results []*mobulav1.BatchResult
	// Changes are in the order in which they happened; those of one command share a revision. Lineage is left out.
	Changes []Change
	// Topics are those of the changes, and topic.EffectsOf each node whose stream of effects may have news.
	Topics []topic.Topic
}

// State is the state of one shard. It is not safe for concurrent use: one goroutine applies, and takes Views for
// others.
type State struct {
	tables
	indexes

	// The rest is about the command or entry that is being applied.

	now     int64             // The entry's time.
	version uint32            // The entry's version; 0 before the first entry, which stands for EntryVersion.
	sender  *mobulav1.NodeRef // The node that has sent the batch, or nil.
	mutated bool              // Whether the command has advanced the revision.
	changes []Change
	effects []topic.Topic // Of the nodes that have new effects, or whose records have changed.

	affectedJobs   []string // The jobs whose detached actors the command has changed.
	affectedActors []string // The detached actors that may have begun or ceased to wait, or may need another offer.
}

// tables is all that is in a snapshot and in the hash.
type tables struct {
	shard      uint32
	slots      Slots
	revision   uint64
	lastEffect uint64
	batches    uint64
	limits     *mobulav1.StateLimits
	sweeping   string // Ids of ended jobs whose lineage is being dropped, oldest first.
	sharding

	nodes     tree[*mobulav1.NodeRecord]
	jobs      tree[*mobulav1.JobRecord]
	actors    tree[*mobulav1.ActorRecord]
	names     tree[*mobulav1.NameRecord]
	functions tree[*mobulav1.FunctionRecord]
	keys      tree[*mobulav1.KeyRecord]
	lineage   tree[*mobulav1.LineageRecord]
	groups    tree[*mobulav1.GroupRecord]
	clients   tree[*mobulav1.ClientRecord]
	results   tree[*mobulav1.ResultRecord]
	outbox    tree[*mobulav1.Effect]
	journal   tree[*mobulav1.RecordEvent] // revision, table, id; see mirror.go.

	checkpoints tree[*mobulav1.CheckpointRecord]

	// The ids of the groups that are not removed. It is derived from groups, and is here because views need it.
	groupNames tree[string]
}

// New returns the empty state of a shard that owns the given slots.
func New(shard uint32, slots Slots) *State {
	return &State{shard: shard, slots: slots, limits: DefaultLimits()}
}

// Empty returns the state with which the log of a shard begins: shard 0 owns all slots, and another one none until it
// adopts some.
func Empty(shard uint32) *State {
	if shard == 0 {
		return New(0, AllSlots())
	}
	return New(shard, Slots{})
}

// Apply applies one entry of the log. The entry must not be changed afterwards: the state keeps parts of it. The error
// is a HaltError.
func (s *State) Apply(entry *mobulav1.LogEntry) (Outcome, error) {
	if err := checkKnown(entry); err != nil {
		return Outcome{}, err
	}
	before := s.revision
	s.now, s.version, s.changes, s.effects = entry.GetTimeUnixNs(), entry.GetVersion(), nil, nil
	if s.version >= 4 {
		s.convertGroupKeys()
	}
	out := Outcome{Results: make([]*mobulav1.BatchResult, 0, len(entry.GetBatches()))}
	for _, b := range entry.GetBatches() {
		out.Results = append(out.Results, s.applyBatch(b))
	}
	s.sweepLineage()
	if s.version >= 8 && s.revision/sweepDeadEvery != before/sweepDeadEvery {
		sweepDeadNodes(s)
	}
	for _, c := range s.changes {
		s.effects = append(s.effects, c.Topics...)
	}
	out.Changes, out.Topics = s.changes, topic.Unique(s.effects)
	s.changes, s.effects, s.sender = nil, nil, nil
	return out, nil
}

// Revision returns how many commands have changed the state.
func (s *State) Revision() uint64 { return s.revision }

// Limits returns the limits of the state, which must not be changed.
func (s *State) Limits() *mobulav1.StateLimits { return s.limits }

// checkKnown looks through the whole entry before anything of it is applied, so that a halt leaves no half.
func checkKnown(entry *mobulav1.LogEntry) error {
	if v := entry.GetVersion(); v == 0 || v > EntryVersion {
		return &HaltError{fmt.Sprintf("entry has version %d, this build knows 1 to %d", v, EntryVersion)}
	}
	for _, b := range entry.GetBatches() {
		for _, c := range b.GetCommands() {
			if c.GetKind() == nil {
				return &HaltError{
					fmt.Sprintf("command %d of client %x is unknown to this build", c.GetSequence(), b.GetClientId()),
				}
			}
		}
	}
	return nil
}

// applyBatch applies each command of a batch once.
func (s *State) applyBatch(b *mobulav1.Batch) *mobulav1.BatchResult {
	results := make([]*mobulav1.CommandResult, 0, len(b.GetCommands()))
	if err := validateBatchHead(b); err != nil {
		for range b.GetCommands() {
			results = append(results, refuse(mobulav1.ResultCode_RESULT_CODE_INVALID_ARGUMENT, "%v", err))
		}
		return &mobulav1.BatchResult{Results: results}
	}
	s.sender = b.GetSender()
	if string(b.GetClientId()) == ownClient {
		for _, c := range b.GetCommands() {
			results = append(results, s.applyCommand(c))
		}
		return &mobulav1.BatchResult{Results: results}
	}
	client := s.openClient(b)
	// After a command for another shard, all later commands are refused too, so that they stay in order. This check
	// comes before the lookup of remembered results and is never remembered, because the results of a slot move with
	// the slot.
	var wrongShard *mobulav1.CommandResult
	for _, c := range b.GetCommands() {
		if wrongShard == nil && !s.owns(c) {
			wrongShard = refuse(mobulav1.ResultCode_RESULT_CODE_WRONG_SHARD,
				"shard %d does not own a slot of command %d", s.shard, c.GetSequence())
		}
		if wrongShard != nil {
			results = append(results, wrongShard)
		} else {
			results = append(results, s.applyOnce(client, c))
		}
	}
	s.forgetClients(client)
	return &mobulav1.BatchResult{Results: results}
}

// applyCommand applies a command that was not applied before.
func (s *State) applyCommand(c *mobulav1.Command) *mobulav1.CommandResult {
	var result *mobulav1.CommandResult
	s.mutated = false
	if err := validateCommand(c); err != nil {
		result = refuse(mobulav1.ResultCode_RESULT_CODE_INVALID_ARGUMENT, "%v", err)
	} else if result = s.refuseDeadSender(c); result == nil {
		result = s.dispatch(c)
		restorableOf(s).reviewActors()
		s.openOrCloseJobs()
		if s.slots != (Slots{}) { // A shard that is adopting has not got its limits yet.
			s.prune()
		}
	}
	result.Revision = s.revision
	return result
}

func (s *State) dispatch(c *mobulav1.Command) *mobulav1.CommandResult {
	switch k := c.GetKind().(type) {
	case *mobulav1.Command_RegisterNode:
		return s.registerNode(k.RegisterNode)
	case *mobulav1.Command_DrainNode:
		return s.drainNode(k.DrainNode)
	case *mobulav1.Command_MarkNodeDead:
		return s.markNodeDead(k.MarkNodeDead)
	case *mobulav1.Command_StartJob:
		return s.startJob(k.StartJob)
	case *mobulav1.Command_FinishJob:
		return s.finishJob(k.FinishJob)
	case *mobulav1.Command_CreateActor:
		return s.createActor(k.CreateActor)
	case *mobulav1.Command_MarkActorAlive:
		return s.markActorAlive(k.MarkActorAlive)
	case *mobulav1.Command_MarkActorDead:
		return s.markActorDead(k.MarkActorDead)
	case *mobulav1.Command_InheritActor:
		return s.transferActor(k.InheritActor)
	case *mobulav1.Command_ClaimActor:
		return s.claimActor(k.ClaimActor)
	case *mobulav1.Command_CommitCheckpoint:
		return checkpointsOf(s).commit(k.CommitCheckpoint)
	case *mobulav1.Command_ReplaceActor:
		return replacementsOf(s).apply(k.ReplaceActor)
	case *mobulav1.Command_EndActor:
		return s.endActor(k.EndActor)
	case *mobulav1.Command_PutFunctions:
		return s.putFunctions(k.PutFunctions)
	case *mobulav1.Command_PutKey:
		return s.putKey(k.PutKey)
	case *mobulav1.Command_DeleteKey:
		return durableStatesOf(s).deleteKey(k.DeleteKey)
	case *mobulav1.Command_PutLineage:
		return s.putLineage(k.PutLineage)
	case *mobulav1.Command_DeleteLineage:
		return s.deleteLineage(k.DeleteLineage)
	case *mobulav1.Command_CreateGroup:
		return s.createGroup(k.CreateGroup)
	case *mobulav1.Command_UpdateGroup:
		return s.updateGroup(k.UpdateGroup)
	case *mobulav1.Command_AnswerGroup:
		return s.answerGroup(k.AnswerGroup)
	case *mobulav1.Command_KeepGroup:
		return s.keepGroup(k.KeepGroup)
	case *mobulav1.Command_RemoveGroup:
		return s.removeGroup(k.RemoveGroup)
	case *mobulav1.Command_AckEffects:
		return s.ackEffects(k.AckEffects)
	case *mobulav1.Command_SetLimits:
		return s.setLimits(k.SetLimits)
	case *mobulav1.Command_SetLayout:
		return s.setLayout(k.SetLayout.GetLayout())
	case *mobulav1.Command_Split:
		return s.split(k.Split)
	case *mobulav1.Command_Adopt:
		return s.adopt(k.Adopt)
	case *mobulav1.Command_Mirror:
		return s.mirror(k.Mirror)
	default:
		// validateCommand and checkKnown let nothing else through.
		return refuse(mobulav1.ResultCode_RESULT_CODE_INVALID_ARGUMENT, "unknown command")
	}
}

// setLimits replaces the limits; what they no longer allow is pruned after the command.
func (s *State) setLimits(c *mobulav1.SetLimits) *mobulav1.CommandResult {
	s.advance()
	s.limits = c.GetLimits()
	s.clusterChanged()
	return ok()
}

// advance begins the command's revision at its first change.
func (s *State) advance() uint64 {
	if !s.mutated {
		s.mutated = true
		s.revision++
	}
	return s.revision
}

func ok() *mobulav1.CommandResult {
	return &mobulav1.CommandResult{Code: mobulav1.ResultCode_RESULT_CODE_OK}
}

func refuse(code mobulav1.ResultCode, format string, args ...any) *mobulav1.CommandResult {
	return &mobulav1.CommandResult{Code: code, Message: fmt.Sprintf(format, args...)}
}

// knowsLastingStates reports whether the entry has the rules of version 10, which keep and describe actors' states.
func (s *State) knowsLastingStates() bool { return s.version == 0 || s.version >= 10 }

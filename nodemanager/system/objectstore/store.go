// Package objectstore accounts for the shared memory of a node. It tracks which segments exist, where each object is
// stored and which sessions read it, and it decides which requests for memory are granted.
//
// Store is a state machine. Its methods are events, and Effects returns the actions that the caller must perform. There
// is one caller, which holds the node's lock. Events never block, do no I/O, start no goroutine and read no clock. The
// store keeps descriptors but never uses them. Only New reads from the system, to find the default capacity.
//
// Memory is accounted by segment, because it returns to the system one segment at a time:
//
//	RequestGrant ─► (waits) ─► granted ─Register─► registered ─GiveBack, or its writer and its last object gone─► gone
//
// Objects are stored inside segments:
//
//	(created, known only to the writer) ─Seal─► Sealed ─Free─► gone or, if pinned, Draining ─last Unpin─► gone
//
// Unpinned objects may be spilled to disk; see spill.go. The space of a removed or spilled object is returned to its
// writer, in batches, for reuse. If the writer is dead, the space cannot be reused. The segment then stays until its
// last object is removed, and is accounted by its allocated memory instead of its length.
package objectstore

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/machine"
	"github.com/mobula-dev/mobula/internal/segment"
)

// Session is the number of a client's session on this node. Numbers start at 1 and are never reused.
type Session uint64

// Descriptor is the open file of a segment. The store returns it in a Placement, and asks the caller to close it with
// an effect.
type Descriptor interface{ io.Closer }

// Defaults of Config.
const (
	// DefaultWaitersMax lets every task of a large machine wait, and bounds the requests to a few megabytes.
	DefaultWaitersMax = 4096 // limits.md: waitingPuts
	// DefaultWaitMax is how long a put may wait without progress before it fails instead of hanging the program.
	DefaultWaitMax = time.Minute
	// DefaultStuckMax gives clients time to collect garbage twice, and their releases time to arrive.
	DefaultStuckMax = 5 * time.Second // limits.md: stuckPut
	// DefaultCollectInterval is much longer than a garbage collection, and too short for a user to see as a hang.
	DefaultCollectInterval = time.Second

	// A shared segment is at most 1/segmentShare of the capacity, so that several clients can have one in a small
	// store.
	segmentShare = 16
	// segmentMin is the minimum length of a shared segment.
	segmentMin = 64 << 10
	// objectsPerSegmentMax bounds the cost of inserting or removing a place, which moves 16 bytes for each later place.
	// It is the number of pages in a segment of the default length. That is 25 times as many objects as fit there if
	// each is too large to be inline.
	objectsPerSegmentMax = segment.DefaultBytes / segment.PageBytes
	// freedMax bounds the blocks in one effect. A block takes at most 27 bytes in a frame, so they fill a tenth of the
	// largest frame.
	freedMax = 4096
	// blockAlign is the required alignment of every offset.
	blockAlign = 64
)

// Config has the settings of a Store. A zero field means its default.
type Config struct {
	// CapacityBytes bounds the total length of all segments. The default is 30% of the memory that the process may use.
	CapacityBytes uint64
	// SegmentBytes is the length of a segment that small objects share. The default is segment.DefaultBytes, or a
	// sixteenth of the capacity if that is less.
	SegmentBytes uint64
	// WaitersMax is how many requests of one job may wait. Further requests are refused.
	WaitersMax int
	// WaitMax is how long a request may wait, even if its own deadline is later; see Progress.
	WaitMax time.Duration
	// StuckMax is how long requests wait while no running work could free space.
	StuckMax time.Duration
	// CollectInterval is the time between two requests to collect garbage while a request waits for memory. It is ten
	// times as long while memory is merely scarce, and a tenth as long after activity in the store.
	CollectInterval time.Duration
	// DiskBytes bounds the size of spilled objects; 0 disables spilling.
	DiskBytes uint64
	// DiskRetry is how long spilling pauses after a failed write.
	DiskRetry time.Duration
}

// defaultTenths is how many tenths of the memory the store gets by default.
const defaultTenths = 3 // limits.md: storeTenths

func (c Config) withDefaults() (Config, error) {
	if c.CapacityBytes == 0 {
		// If the memory is unknown, the assumed size is good enough for a default.
		total, _ := machine.This().MemoryLimit()
		c.CapacityBytes = total / 10 * defaultTenths
	}
	if c.CapacityBytes < segmentMin || c.CapacityBytes > segment.LengthMax {
		return c, fmt.Errorf("capacity of the object store is %d bytes, not between %d and %d",
			c.CapacityBytes, segmentMin, uint64(segment.LengthMax))
	}
	if c.SegmentBytes == 0 {
		c.SegmentBytes = max(segmentMin, min(segment.DefaultBytes, c.CapacityBytes/segmentShare))
	}
	c.SegmentBytes = segment.RoundUp(min(c.SegmentBytes, c.CapacityBytes)) // RoundUp(LengthMax) does not overflow
	c.WaitersMax = cmp.Or(c.WaitersMax, DefaultWaitersMax)
	c.WaitMax = cmp.Or(c.WaitMax, DefaultWaitMax)
	c.StuckMax = cmp.Or(c.StuckMax, DefaultStuckMax)
	c.CollectInterval = cmp.Or(c.CollectInterval, DefaultCollectInterval)
	c.DiskRetry = cmp.Or(c.DiskRetry, DefaultDiskRetry)
	if c.WaitersMax < 0 || c.WaitMax < 0 || c.CollectInterval < 0 {
		return c, errors.New("limits of the object store are negative")
	}
	return c, nil
}

// ProtocolError means that a client has violated the protocol, for example by naming an invalid block. The store is
// unchanged, and the caller should close the session.
type ProtocolError struct {
	// Session is the client.
	Session Session
	// Reason describes the violation.
	Reason string
}

// Error implements error.
func (e *ProtocolError) Error() string { return fmt.Sprintf("session %d: %s", e.Session, e.Reason) }

func protocolError(s Session, format string, args ...any) error {
	return &ProtocolError{Session: s, Reason: fmt.Sprintf(format, args...)}
}

// EffectKind identifies the action that an Effect requests.
type EffectKind uint8

const (
	// Granted: tell Session that its Request is granted. It may create Segment with Length bytes. If Descriptor is set,
	// that file is the segment, and is already registered.
	Granted EffectKind = iota + 1
	// Refused: tell Session that its Request is refused because of Err.
	Refused
	// Freed: tell Session, the writer, that Blocks are free again. If GiveBack is set, also tell it to give back its
	// empty segments at once, because a request waits for space. Blocks may then be empty.
	Freed
	// SegmentGone: tell Session, a reader, that Segment is gone.
	SegmentGone
	// CloseDescriptor: close Descriptor. It may be the last reference to a lot of memory. Closing takes up to 0.1 ms
	// per megabyte, so it should not happen under the node's lock.
	CloseDescriptor
	// Collect: ask Session to collect garbage, send its releases and give back its empty segments. It could give back
	// up to Length bytes.
	Collect
	// Orphaned: the writer of Segment is dead, so the segment will not grow, but it still has objects. After applying
	// the other effects, call Shrink with the memory that is allocated to Descriptor. Otherwise one small object from a
	// finished program would be charged for a whole segment of 64 MiB.
	Orphaned
	// Spill: copy the objects in Moves from the file of Descriptor to a new file of Length bytes, then call Spilled or
	// SpillFailed. A later effect may close Descriptor while the copy is in progress.
	Spill
	// Punch: Blocks in the file of Descriptor are unused. Release their disk space.
	Punch
	// CreateFile: create a file of Length bytes on disk, then call FileCreated or FileFailed.
	CreateFile
)

// Effect is an action that the caller must perform.
type Effect struct {
	Kind       EffectKind
	Session    Session
	Request    uint64
	Segment    uint32
	Length     uint64
	Blocks     []segment.Block
	GiveBack   bool
	Moves      []Move
	Descriptor Descriptor
	Err        *FullError
}

// Store is the object store of one node. It is not safe for concurrent use: see the package comment.
type Store struct {
	cfg         Config
	used        uint64 // accounted size of all granted and registered segments; see seg.memory
	sessions    map[Session]*session
	jobs        map[id.Job]*job
	segments    map[uint32]*seg
	objects     map[id.Object]*object
	lastSegment uint32 // id of the newest segment

	turns          []*job    // jobs with waiters; the first is served next
	waiting        int       // number of waiting requests
	earliest       time.Time // lower bound of the waiters' deadlines; zero if no request waits
	lastCollect    time.Time
	activityBefore uint64    // the value of activity when lastCollect was set
	stuckSince     time.Time // since when requests have waited with nothing running or freed; otherwise zero

	oldest, newest *seg                     // ends of the LRU list of segments in memory
	spills         map[uint32]*pendingSpill // by the segment number of the new file
	disk           uint64                   // disk space of spilled objects and pending spills, in whole pages
	spillFrom      time.Time                // end of the grace period for garbage collection; zero outside one
	noGrace        time.Time                // no grace period starts before this time
	recentPressure bool                     // a request waited recently
	diskErr        *DiskError               // why the last spill failed, or nil
	diskRetry      time.Time                // when spilling resumes after a failure; zero if it is not paused
	newFile        *pendingFile             // the fallback segment that is being created, or nil
	lastFallback   time.Time                // when the latest fallback segment was granted

	cache       []cacheEntry // oldest first
	cachedBytes uint64

	effects []Effect
	dirty   []*session // sessions with a pending Freed effect
	totals  totals
}

// session is the store's state for one client.
type session struct {
	id         Session
	job        *job
	segments   map[uint32]*seg // segments that it writes
	reads      map[uint32]*seg // segments whose descriptor it was given
	pins       map[*object]uint32
	waiters    map[uint64]*waiter
	memoryOnly bool            // it cannot read spill files
	freed      []segment.Block // blocks for the next Freed effect
	giveBack   bool            // GiveBack for the next Freed effect

	segmentBytes uint64 // total length of its segments
	liveBytes    uint64 // size of the objects in its segments
	heldBytes    uint64 // size of the objects whose Meta.Holder it is
	pinnedBytes  uint64 // size of the objects that it pins
}

// job is the state that the sessions of one job share. It exists while the job has a session or a segment.
type job struct {
	id           id.Job
	sessions     int
	segments     int
	segmentBytes uint64
	objectBytes  uint64
	waiters      []*waiter // oldest first
	// number of sessions that cannot read files; while positive, the job's objects are not spilled
	memoryOnly int
}

// New returns an empty store.
func New(cfg Config) (*Store, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	return &Store{
		cfg:      cfg,
		sessions: make(map[Session]*session),
		jobs:     make(map[id.Job]*job),
		segments: make(map[uint32]*seg),
		objects:  make(map[id.Object]*object),
		spills:   make(map[uint32]*pendingSpill),
	}, nil
}

// Effects returns the effects since the last call, in order. The slice is valid until the next event.
func (s *Store) Effects() []Effect {
	for _, c := range s.dirty {
		for len(c.freed) > freedMax {
			s.effects = append(s.effects, Effect{Kind: Freed, Session: c.id, Blocks: c.freed[:freedMax:freedMax]})
			c.freed = c.freed[freedMax:]
		}
		if len(c.freed) > 0 || c.giveBack {
			s.effects = append(s.effects, Effect{Kind: Freed, Session: c.id, Blocks: c.freed, GiveBack: c.giveBack})
			c.freed, c.giveBack = nil, false
		}
	}
	clear(s.dirty)
	s.dirty = s.dirty[:0]
	e := s.effects
	s.effects = s.effects[:0]
	return e
}

// Open adds a session of a job.
func (s *Store) Open(sid Session, jid id.Job) error {
	if sid == 0 || s.sessions[sid] != nil {
		return fmt.Errorf("open session %d: it exists", sid)
	}
	j := s.jobs[jid]
	if j == nil {
		j = &job{id: jid}
		s.jobs[jid] = j
	}
	j.sessions++
	s.sessions[sid] = &session{
		id: sid, job: j, segments: make(map[uint32]*seg), reads: make(map[uint32]*seg),
		pins: make(map[*object]uint32), waiters: make(map[uint64]*waiter),
	}
	return nil
}

// MemoryOnly records that a session cannot read spill files. While it is open, none of its job's objects are spilled.
func (s *Store) MemoryOnly(sid Session) {
	if c := s.sessions[sid]; c != nil && !c.memoryOnly {
		c.memoryOnly = true
		c.job.memoryOnly++
	}
}

// SessionGone drops the requests, pins and empty segments of a closed session. Sealed objects in its segments are kept.
func (s *Store) SessionGone(sid Session) {
	c := s.sessions[sid]
	if c == nil {
		return
	}
	delete(s.sessions, sid)
	for _, wt := range c.waiters {
		s.dequeue(wt)
	}
	for _, sg := range c.reads {
		delete(sg.readers, sid)
	}
	for _, o := range sortedObjects(maps.Keys(c.pins)) {
		s.unpin(c, o, c.pins[o])
	}
	for _, number := range slices.Sorted(maps.Keys(c.segments)) {
		sg := c.segments[number]
		sg.owner = nil
		if len(sg.places) == 0 {
			s.drop(sg)
			continue
		}
		s.effects = append(s.effects, Effect{
			Kind: Orphaned, Segment: sg.id, Length: sg.length, Descriptor: sg.descriptor,
		})
	}
	c.freed, c.giveBack = nil, false
	c.job.sessions--
	if c.memoryOnly {
		c.job.memoryOnly--
	}
	s.removeJobIfEmpty(c.job)
	s.admit()
}

// removeJobIfEmpty removes a job that has no sessions and no segments.
func (s *Store) removeJobIfEmpty(j *job) {
	if j.sessions == 0 && j.segments == 0 {
		delete(s.jobs, j.id)
	}
}

// client returns an open session. An unknown session is an error of the caller.
func (s *Store) client(sid Session) (*session, error) {
	c := s.sessions[sid]
	if c == nil {
		return nil, fmt.Errorf("session %d is not open in the object store", sid)
	}
	return c, nil
}

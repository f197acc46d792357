package session

import (
	"bytes"
	"context"
	"hash/maphash"
	"slices"
	"sync"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/segment"
)

const (
	// sharingCalls is how many pending calls keep their stored arguments for later calls. The oldest call gives way.
	sharingCalls = 64 // limits.md: sharingCalls
	// copiesMax is the most bytes that a remote driver keeps in copies of arguments. An argument that does not fit is
	// uploaded for each call.
	copiesMax = 512 << 20 // limits.md: argumentCopies
	// samples is the number of places at which a fingerprint reads a value.
	samples = 64
)

// Argument is a large argument that is stored as an object. A call shares it with the pending calls whose argument has
// the same bytes. docs/adr/0008-arguments.md explains the design.
type Argument struct {
	// Object is nil until the caller has put the argument. It must be set before the call is submitted.
	Object *Object

	s       *Session
	key     uint64
	repeats bool     // an argument of a pending call has the same fingerprint
	written *written // nil if this process has no bytes with which it could compare

	// Guarded by the session's mu.
	users int // the calls that are being built or are pending; the last one releases Object
	calls int // the pending calls among them
}

// written has the bytes of an argument in the stored layout: its block in the store, or a remote driver's copy.
type written struct {
	memory []byte
	block  segment.Block // zero for a copy

	// Guarded by the session's mu.
	readers int  // while there are any, the block is not reused
	freed   bool // the node has freed or spilled the value, so no further comparison may start
}

// arguments tracks the stored arguments of pending calls. Its fields are guarded by the session's mu.
type arguments struct {
	seed    maphash.Seed
	newest  map[uint64]*Argument // by fingerprint
	calls   []sharingCall        // oldest first
	blocks  map[segment.Block]*written
	reading sync.WaitGroup // counts the comparisons; Add needs a session that has not ended
}

type sharingCall struct {
	sequence  uint64
	arguments []*Argument
}

func newArguments() *arguments {
	return &arguments{
		seed: maphash.MakeSeed(), newest: make(map[uint64]*Argument), blocks: make(map[segment.Block]*written),
	}
}

// FindArgument returns the argument of a pending call whose stored layout has the bytes of these parts. If there is
// none, it returns a new argument without an Object. In both cases, the caller must call Drop.
func FindArgument(s *Session, parts [][]byte) (*Argument, error) {
	key := fingerprint(s.arguments.seed, parts)
	s.mu.Lock()
	earlier := s.arguments.newest[key]
	fresh := &Argument{s: s, key: key, repeats: earlier != nil, users: 1}
	if earlier == nil || earlier.written == nil || earlier.written.freed || s.err != nil {
		s.mu.Unlock()
		return fresh, nil
	}
	w := earlier.written
	earlier.users++
	w.readers++
	s.arguments.reading.Add(1)
	s.mu.Unlock()

	defer s.arguments.reading.Done()
	equal := equalParts(w.memory, parts)

	s.mu.Lock()
	defer s.mu.Unlock()
	if w.readers--; w.readers == 0 && w.freed {
		if err := s.store.writer.Free(w.block); err != nil {
			earlier.dropLocked()
			return nil, err
		}
	}
	if equal {
		return earlier, nil
	}
	earlier.dropLocked()
	return fresh, nil
}

// Store is Session.Store for a new argument.
func (a *Argument) Store(
	ctx context.Context, size int, write func(dst []byte) error, b Blocker,
) (*mobulav1.Block, error) {
	var memory []byte
	block, err := a.s.Store(ctx, size, func(dst []byte) error {
		memory = dst
		return write(dst)
	}, b)
	if err != nil {
		return nil, err
	}
	a.written = &written{memory: memory, block: blockOf(block)}
	a.s.mu.Lock()
	defer a.s.mu.Unlock()
	a.s.arguments.blocks[a.written.block] = a.written
	return block, nil
}

// Upload is Remote.Upload for a new argument. A remote driver cannot read the store, so it compares with a copy. It
// pays for that copy only when an argument seems to repeat.
func (a *Argument) Upload(ctx context.Context, parts [][]byte) (*mobulav1.Block, error) {
	if a.repeats && a.hasRoomForCopy(sizeOf(parts)) {
		a.written = &written{memory: bytes.Join(parts, nil)}
		parts = [][]byte{a.written.memory}
	}
	return a.s.remote.Upload(ctx, parts)
}

func (a *Argument) hasRoomForCopy(size int) bool {
	a.s.mu.Lock()
	defer a.s.mu.Unlock()
	for _, other := range a.s.arguments.newest {
		if other.written != nil {
			size += len(other.written.memory)
		}
	}
	return size <= copiesMax
}

// Drop says that the caller has submitted its call, or will not submit it.
func (a *Argument) Drop() {
	a.s.mu.Lock()
	defer a.s.mu.Unlock()
	a.dropLocked()
}

func (a *Argument) dropLocked() {
	if a.users--; a.users == 0 && a.Object != nil {
		a.Object.releaseLocked()
	}
}

// submittedLocked offers the arguments of a call to later calls.
func (as *arguments) submittedLocked(sequence uint64, shared []*Argument) {
	if len(shared) == 0 {
		return
	}
	for _, a := range shared {
		a.users++
		a.calls++
		if earlier := as.newest[a.key]; earlier != nil && earlier != a && a.s.remote != nil {
			earlier.written = nil // Only the copies that can be found count towards copiesMax.
		}
		as.newest[a.key] = a
	}
	as.calls = append(as.calls, sharingCall{sequence: sequence, arguments: shared})
	if len(as.calls) > sharingCalls {
		as.finishedLocked(as.calls[0].sequence)
	}
}

// finishedLocked withdraws the arguments of a call, if it still offers any.
func (as *arguments) finishedLocked(sequence uint64) {
	at := slices.IndexFunc(as.calls, func(c sharingCall) bool { return c.sequence == sequence })
	if at < 0 {
		return
	}
	for _, a := range as.calls[at].arguments {
		if a.calls--; a.calls == 0 && as.newest[a.key] == a {
			delete(as.newest, a.key)
		}
		a.dropLocked()
	}
	as.calls = slices.Delete(as.calls, at, at+1)
}

// failLocked forgets all arguments, because the session has ended.
func (as *arguments) failLocked() {
	as.calls = nil
	clear(as.newest)
}

// freedLocked notes that a block no longer has its value. It reports whether a comparison still reads the block, which
// then frees the block itself.
func (as *arguments) freedLocked(b segment.Block) (read bool) {
	w := as.blocks[b]
	if w == nil {
		return false
	}
	delete(as.blocks, b)
	w.freed = true
	return w.readers > 0
}

// fingerprint returns a number that equal values share. It reads a few hundred bytes, which tell most other values
// apart.
func fingerprint(seed maphash.Seed, parts [][]byte) uint64 {
	const width = 8
	var h maphash.Hash
	h.SetSeed(seed)
	step, at := sizeOf(parts)/samples+1, 0
	for _, part := range parts {
		for ; at < len(part); at += step {
			_, _ = h.Write(part[at:min(at+width, len(part))]) // writing to a hash never fails
		}
		at -= len(part)
		_, _ = h.Write(part[:min(width, len(part))])
		_, _ = h.Write(part[max(len(part)-width, 0):])
	}
	maphash.WriteComparable(&h, sizeOf(parts))
	return h.Sum64()
}

func sizeOf(parts [][]byte) int {
	size := 0
	for _, part := range parts {
		size += len(part)
	}
	return size
}

func equalParts(memory []byte, parts [][]byte) bool {
	for _, part := range parts {
		if !bytes.HasPrefix(memory, part) {
			return false
		}
		memory = memory[len(part):]
	}
	return len(memory) == 0
}

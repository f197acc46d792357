package session

import "slices"

// pendingBlock is how many submissions share one block.
const pendingBlock = 256

// pending holds the submissions that still lack results, by sequence number. The sequence counts from 1 without gaps.
// With blocks of pointers instead of a map, a million submissions take 8 MB.
type pending struct {
	count   int // of the submissions
	blocks  map[uint64]*block
	several map[uint64][]Object // the results of submissions that have more than one
	// The items of streaming submissions, whose only result in the blocks is the stream's end.
	streams map[uint64]*items
}

type block struct {
	first [pendingBlock]*Object // the first result of each submission; nil once all its results have arrived
	done  int
}

func newPending() pending {
	return pending{
		blocks: make(map[uint64]*block), several: make(map[uint64][]Object), streams: make(map[uint64]*items),
	}
}

// at returns a submission's block, which may be nil, the number of that block and the index in it.
func (p *pending) at(sequence uint64) (b *block, number uint64, place int) {
	number, place = (sequence-1)/pendingBlock, int((sequence-1)%pendingBlock)
	return p.blocks[number], number, place
}

func (p *pending) add(sequence uint64, objects []Object) {
	b, number, place := p.at(sequence)
	if b == nil {
		b = new(block)
		p.blocks[number] = b
	}
	b.first[place] = &objects[0]
	p.count++
	if len(objects) > 1 {
		p.several[sequence] = objects
	}
}

// object returns a result of a submission, or nil if no such result is expected.
func (p *pending) object(sequence uint64, index uint32) *Object {
	if objects := p.several[sequence]; int(index) < len(objects) {
		return &objects[index]
	}
	if b, _, place := p.at(sequence); b != nil && index == 0 {
		return b.first[place]
	}
	return nil
}

// removeIfComplete removes a submission if all its results have arrived. Removing the last submission of a block frees
// the block.
func (p *pending) removeIfComplete(sequence uint64) {
	if objects := p.several[sequence]; objects != nil {
		for i := range objects {
			if !objects[i].Ready() {
				return
			}
		}
		delete(p.several, sequence)
	}
	delete(p.streams, sequence)
	b, number, place := p.at(sequence)
	b.first[place] = nil
	p.count--
	if b.done++; b.done == pendingBlock {
		delete(p.blocks, number)
	}
}

// drain removes every submission and yields the results of each.
func (p *pending) drain(yield func(*Object)) {
	for _, b := range p.blocks {
		for _, o := range b.first {
			if o != nil && !o.shared {
				yield(o)
			}
		}
	}
	for _, objects := range p.several {
		for i := range objects {
			yield(&objects[i])
		}
	}
	*p = newPending()
}

// unfinished returns the first result of a submission, or nil if that result is ready.
func (p *pending) unfinished(sequence uint64) *Object {
	if o := p.object(sequence, 0); o != nil && !o.Ready() {
		return o
	}
	return nil
}

// Unfinished returns the first result of a submission, or nil if that result is ready.
func Unfinished(s *Session, sequence uint64) *Object {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pending.unfinished(sequence)
}

// KeepUnfinished removes the submissions whose first results are ready from a list of sequence numbers.
func KeepUnfinished(s *Session, sequences []uint64) []uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(sequences, func(sequence uint64) bool { return s.pending.unfinished(sequence) == nil })
}

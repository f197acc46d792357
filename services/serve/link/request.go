package link

import (
	"encoding/binary"
	"math"
)

// Part is a part of a response, or the reason why no further part comes.
type Part struct {
	Data []byte
	Err  error
}

// Last reports whether the part completes its response.
func (p Part) Last() bool { return len(p.Data) > 0 && p.Data[0]&flagLast != 0 }

// units returns how much of the window the part takes.
func (p Part) units() int64 { return 1 + int64(len(p.Data))/partUnit }

// Receiver takes the parts of one response. They end with the last part or with an error.
type Receiver interface {
	// Receive reports whether the replica may send more in place of the part at once. Otherwise the receiver must call
	// Request.Consumed later. It runs under the link's lock, so it must neither block nor use the link.
	Receive(p Part) (consumed bool)
}

// Request is a request that was sent. It is safe for concurrent use.
type Request struct {
	link       *Link
	receiver   Receiver
	number     uint64
	completeAt uint64 // The replica cannot have the request until this many bytes are written.
	discards   bool
	credit     int64 // the rest of the window, as far as the replica was told
	unreported int64 // the units that were consumed
}

// Consumed lets the replica send more, in place of a part that is not the last.
func (r *Request) Consumed(p Part) {
	r.link.mu.Lock()
	defer r.link.mu.Unlock()
	r.consume(p)
}

// Discard drops all further parts, so that the replica never waits for a reader.
func (r *Request) Discard() {
	r.link.mu.Lock()
	defer r.link.mu.Unlock()
	if !r.discards {
		r.discards = true
		r.grant(math.MaxInt64 / 2)
	}
}

// Cancel asks the replica to cancel the request.
func (r *Request) Cancel() {
	r.link.mu.Lock()
	defer r.link.mu.Unlock()
	r.link.out.send(kindCancel, r.number)
}

// consume needs the link's lock, like the methods below.
func (r *Request) consume(p Part) {
	if r.unreported += p.units(); r.unreported >= window/2 {
		r.grant(r.unreported)
		r.unreported = 0
	}
}

func (r *Request) grant(units int64) {
	if r.link.requests[r.number] != nil {
		r.credit += units
		r.link.out.send(kindCredit, r.number, binary.LittleEndian.AppendUint64(nil, uint64(units)))
	}
}

func (r *Request) end(last Part) {
	delete(r.link.requests, r.number)
	r.receiver.Receive(last)
}

package nodetest

import (
	"encoding/binary"
	"io"
	"net"
	"sync"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
)

// Gate holds back the frames that a node reads from another node, until the test lets them through.
type Gate struct {
	net.Conn
	come sync.Cond // something below has changed

	mu      sync.Mutex // guards the fields below
	open    bool       // for everything
	waiting [][]byte   // frames
	through []byte
	err     error
}

// modelled are the frames that the model knows. Others go with those before them.
var modelled = map[mobulav1.FrameKind]string{
	mobulav1.FrameKind_FRAME_KIND_SUBMIT:  "Submit",
	mobulav1.FrameKind_FRAME_KIND_RESULT:  "Result",
	mobulav1.FrameKind_FRAME_KIND_HOLD:    "Hold",
	mobulav1.FrameKind_FRAME_KIND_RELEASE: "Release",
	mobulav1.FrameKind_FRAME_KIND_GET:     "Get",
}

func modelledKind(f []byte) string {
	return modelled[mobulav1.FrameKind(binary.LittleEndian.Uint16(f[4:]))]
}

// connect makes the gate one on a connection.
func (g *Gate) connect(nc net.Conn) *Gate {
	g.Conn, g.open, g.come.L = nc, true, &g.mu
	go func() {
		for {
			var header [wire.HeaderSize]byte
			_, err := io.ReadFull(nc, header[:])
			f := make([]byte, wire.HeaderSize+binary.LittleEndian.Uint32(header[:]))
			if copy(f, header[:]); err == nil {
				_, err = io.ReadFull(nc, f[wire.HeaderSize:])
			}
			g.mu.Lock()
			if g.err = err; err == nil {
				g.waiting = append(g.waiting, f)
				g.pass(0)
			}
			g.come.Broadcast()
			g.mu.Unlock()
			if err != nil {
				return
			}
		}
	}()
	return g
}

// pass lets through as many of the model's frames, and what else comes before the next.
func (g *Gate) pass(frames int) {
	for len(g.waiting) > 0 {
		if !g.open && modelledKind(g.waiting[0]) != "" {
			if frames == 0 {
				return
			}
			frames--
		}
		g.through, g.waiting = append(g.through, g.waiting[0]...), g.waiting[1:]
	}
}

// Read implements net.Conn.
func (g *Gate) Read(b []byte) (int, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for len(g.through) == 0 && g.err == nil {
		g.come.Wait()
	}
	if len(g.through) == 0 {
		return 0, g.err
	}
	n := copy(b, g.through)
	g.through = g.through[n:]
	return n, nil
}

// Let lets some frames through, in one piece, or from now on all or none.
func (g *Gate) Let(frames int, open bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.open = open
	g.pass(frames)
	g.come.Broadcast()
}

// Kinds returns the kinds of the frames that wait.
func (g *Gate) Kinds() (kinds []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, f := range g.waiting {
		if k := modelledKind(f); k != "" {
			kinds = append(kinds, k)
		}
	}
	return kinds
}

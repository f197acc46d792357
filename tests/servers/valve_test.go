package servers

import (
	"net"
	"sync/atomic"
	"testing"
	"time"
)

// valve passes connections on to a node. While it is shut nothing moves on them, and those that the node makes itself
// go on.
type valve struct {
	address string
	shut    atomic.Bool
}

func openValve(t *testing.T, to string) *valve {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	v := &valve{address: l.Addr().String()}
	t.Cleanup(func() {
		v.shut.Store(false)
		check(t, l.Close())
	})
	go func() {
		for {
			outer, err := l.Accept()
			if err != nil {
				return
			}
			inner, err := net.Dial("tcp", to)
			if err != nil {
				_ = outer.Close() // the node is down
				continue
			}
			go v.pass(inner, outer)
			go v.pass(outer, inner)
		}
	}()
	return v
}

// pass copies until either side ends, as both do with their nodes.
func (v *valve) pass(to, from net.Conn) {
	defer to.Close() //nolint:errcheck // the other direction ends with it
	buffer := make([]byte, 32<<10)
	for {
		n, ended := from.Read(buffer)
		for v.shut.Load() {
			<-time.After(10 * time.Millisecond)
		}
		if _, err := to.Write(buffer[:n]); err != nil || ended != nil {
			return
		}
	}
}

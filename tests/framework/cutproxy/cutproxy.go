// Package cutproxy is a TCP proxy for tests that cuts and delays its connections on a seeded schedule.
package cutproxy

import (
	"math"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Config says where a proxy connects to, and how it disturbs its connections. A zero value disturbs nothing.
type Config struct {
	// Target is the host:port of the server.
	Target string
	// Seed decides, with the number of a connection, when that connection is cut.
	Seed uint64
	// CutBytes and CutEvery are the mean number of bytes, in both directions, and the mean time after which a
	// connection is cut.
	CutBytes int64
	CutEvery time.Duration
	// Delay is the mean time for which the bytes of each read are held back.
	Delay time.Duration
}

// Proxy listens on a free port of the loopback interface. Its methods may be called from any goroutine.
type Proxy struct {
	cfg      Config
	listener net.Listener
	running  sync.WaitGroup
	cuts     atomic.Int64

	mu   sync.Mutex // guards the fields below
	down bool
	open map[*pair]bool
}

// pair is a client's connection with its connection to the server.
type pair struct {
	client, server net.Conn
	left           atomic.Int64 // the bytes until it is cut
	closed         atomic.Bool
}

// Start starts a proxy.
func Start(cfg Config) (*Proxy, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	p := &Proxy{cfg: cfg, listener: listener, open: make(map[*pair]bool)}
	p.running.Go(func() {
		for number := uint64(0); ; number++ {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			p.running.Go(func() { p.serve(client, seeded(cfg.Seed, number)) })
		}
	})
	return p, nil
}

func seeded(seed, number uint64) *rand.Rand {
	return rand.New(rand.NewPCG(seed, number)) //nolint:gosec // A schedule must be repeatable.
}

// Address returns the proxy's host:port.
func (p *Proxy) Address() string { return p.listener.Addr().String() }

// Cuts returns how many connections have been cut.
func (p *Proxy) Cuts() int { return int(p.cuts.Load()) }

// Cut cuts all connections.
func (p *Proxy) Cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.open {
		p.cut(c)
	}
}

// SetDown says whether the network is down. While it is, the proxy has no connections, and closes new ones at once.
func (p *Proxy) SetDown(down bool) {
	p.mu.Lock()
	p.down = down
	p.mu.Unlock()
	if down {
		p.Cut()
	}
}

// Close stops the proxy, and waits for its goroutines.
func (p *Proxy) Close() error {
	err := p.listener.Close()
	p.SetDown(true)
	p.running.Wait()
	return err
}

func (p *Proxy) cut(c *pair) {
	if !c.closed.Swap(true) {
		p.cuts.Add(1)
	}
	_, _ = c.client.Close(), c.server.Close() // They may be closed already.
}

func (p *Proxy) serve(client net.Conn, random *rand.Rand) {
	defer client.Close() //nolint:errcheck // It may be closed already.
	server, err := net.Dial("tcp", p.cfg.Target)
	if err != nil {
		return
	}
	defer server.Close() //nolint:errcheck // It may be closed already.
	c := &pair{client: client, server: server}
	if c.left.Store(math.MaxInt64); p.cfg.CutBytes > 0 {
		c.left.Store(random.Int64N(2 * p.cfg.CutBytes))
	}
	if !p.track(c, true) {
		return
	}
	defer p.track(c, false)
	if p.cfg.CutEvery > 0 {
		defer time.AfterFunc(time.Duration(random.Int64N(2*int64(p.cfg.CutEvery))), func() { p.cut(c) }).Stop()
	}
	var back sync.WaitGroup
	other := seeded(random.Uint64(), 0)
	back.Go(func() { p.copy(c, client, server, other) })
	p.copy(c, server, client, random)
	back.Wait()
}

// track adds or removes a pair. It reports whether the pair may be used.
func (p *Proxy) track(c *pair, open bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if open && !p.down {
		p.open[c] = true
		return true
	}
	delete(p.open, c)
	return false
}

// copy passes bytes on in one direction. When it ends, it closes both connections.
func (p *Proxy) copy(c *pair, to, from net.Conn, random *rand.Rand) {
	buffer := make([]byte, 256<<10)
	for {
		n, err := from.Read(buffer)
		if p.cfg.Delay > 0 {
			time.Sleep(time.Duration(random.Int64N(2 * int64(p.cfg.Delay))))
		}
		left := c.left.Add(-int64(n))
		_, writeErr := to.Write(buffer[:max(0, int64(n)+min(0, left))])
		if left >= 0 && (err != nil || writeErr != nil) {
			c.closed.Store(true) // One of the ends has closed it, so it does not count as cut.
		}
		if left < 0 || err != nil || writeErr != nil {
			p.cut(c)
			return
		}
	}
}

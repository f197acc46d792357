package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/mobula-dev/mobula/controlplane/replica"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// leadersSpread is how long servers take to spread the leaders of their shards.
const leadersSpread = 4 * time.Second

// commits measures how many commands a control plane makes durable: actors are created and marked dead, by clients that
// call all servers over gRPC. The servers are in this process, with logs on the disk and TCP without TLS between them.
// They share the machine's cores and its disk, so the rows show what servers and shards cost, not what they gain with
// machines of their own.
func commits(ctx context.Context, r *runner) (rows []row, err error) {
	r.drop()
	for _, servers := range []int{1, 3} {
		for _, shards := range []int{1, 2, 4} {
			more, err := commitsOf(ctx, r, servers, shards)
			if rows = append(rows, more...); err != nil {
				return rows, err
			}
		}
	}
	return rows, nil
}

func commitsOf(ctx context.Context, r *runner, servers, shards int) (rows []row, err error) {
	p := &plane{node: &mobulav1.NodeRef{NodeId: randomID(), Epoch: 1}, job: randomID()}
	defer func() { err = errors.Join(err, p.close()) }()
	for range servers {
		if err := p.grow(ctx, r.dir, shards); err != nil {
			return nil, err
		}
	}
	err = applyBatch(ctx, p.clients[0], &mobulav1.Batch{ClientId: randomID(), Commands: []*mobulav1.Command{
		{Kind: &mobulav1.Command_RegisterNode{RegisterNode: &mobulav1.RegisterNode{Ref: p.node}}},
		{
			Kind: &mobulav1.Command_StartJob{
				StartJob: &mobulav1.StartJob{JobId: p.job, Namespace: "bench", Node: p.node},
			},
		},
	}})
	if err != nil {
		return nil, err
	}
	if servers > 1 && shards > 1 {
		time.Sleep(leadersSpread)
	}
	for _, load := range []struct {
		name           string
		clients, batch int
	}{{"one at a time", 1, 1}, {"64 clients", 64, 1}, {"16 clients, batches of 256", 16, 256}} {
		rates := make([]float64, r.repeats(3))
		for i := range rates {
			if rates[i], err = p.rate(ctx, load.clients, load.batch, r.cfg.timing.Round); err != nil {
				return rows, err
			}
		}
		rows = append(rows, rowOf(fmt.Sprintf("control plane commits, servers %d, shards %d, %s", servers, shards,
			load.name), "/s", rates...))
	}
	return rows, nil
}

// plane is the servers of a control plane, and a client of each.
type plane struct {
	node      *mobulav1.NodeRef
	job       []byte
	addresses []string
	clients   []mobulav1.ControlPlaneServiceClient
	closers   []func() error
	serving   sync.WaitGroup
}

// grow adds a server, and returns when it votes.
func (p *plane) grow(ctx context.Context, parent string, shards int) error {
	dir, err := os.MkdirTemp(parent, "control")
	if err != nil {
		return err
	}
	p.closers = append(p.closers, func() error { return os.RemoveAll(dir) })
	peers, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	p.closers = append(p.closers, peers.Close)
	s, err := replica.Open(ctx, replica.Config{Dir: dir,
		Shards: shards,
		Network: &replica.Network{
			Address: peers.Addr().String(), Join: p.addresses,
			Dial: func(ctx context.Context, address string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "tcp", address)
			},
		}})
	if err != nil {
		return err
	}
	p.closers, p.addresses = append(p.closers, s.Close), append(p.addresses, peers.Addr().String())
	p.serving.Go(func() {
		for c, err := peers.Accept(); err == nil; c, err = peers.Accept() {
			p.serving.Go(func() { s.ServePeer(c) })
		}
	})
	return errors.Join(s.Ready(ctx), p.connect(s))
}

// connect serves a server over gRPC, and adds a client of it.
func (p *plane) connect(s *replica.Server) error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	server := grpc.NewServer()
	s.Register(server)
	p.serving.Go(func() { _ = server.Serve(l) }) // its clients tell if it fails
	p.closers = append(p.closers, func() error {
		server.Stop()
		return nil
	})
	conn, err := grpc.NewClient("passthrough:///"+l.Addr().String(),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	p.closers, p.clients = append(p.closers, conn.Close), append(p.clients, mobulav1.NewControlPlaneServiceClient(conn))
	return nil
}

func (p *plane) close() (err error) {
	for _, closer := range slices.Backward(p.closers) {
		err = errors.Join(err, closer())
	}
	p.serving.Wait()
	return err
}

// rate has clients send batches for a while, each to one server after the other, and returns the commands that were
// answered in a second.
func (p *plane) rate(ctx context.Context, clients, size int, d time.Duration) (float64, error) {
	var done atomic.Int64
	var g errgroup.Group
	start := time.Now()
	for first := range clients {
		g.Go(func() error {
			client, actors := randomID(), make([][]byte, size)
			for n := 0; n == 0 || time.Since(start) < d; n++ {
				b := &mobulav1.Batch{ClientId: client, Acked: uint64(n * size)}
				for i := range actors {
					if n%2 == 0 {
						actors[i] = randomID()
					}
					b.Commands = append(b.Commands, p.command(actors[i], n%2 == 0))
				}
				if err := applyBatch(ctx, p.clients[(first+n)%len(p.clients)], b); err != nil {
					return err
				}
				done.Add(int64(size))
			}
			return nil
		})
	}
	err := g.Wait()
	return float64(done.Load()) / time.Since(start).Seconds(), err
}

func (p *plane) command(actor []byte, create bool) *mobulav1.Command {
	if create {
		return &mobulav1.Command{
			Kind: &mobulav1.Command_CreateActor{
				CreateActor: &mobulav1.CreateActor{ActorId: actor, JobId: p.job, Class: "bench.Actor", Node: p.node},
			},
		}
	}
	return &mobulav1.Command{Kind: &mobulav1.Command_MarkActorDead{MarkActorDead: &mobulav1.MarkActorDead{
		ActorId: actor, Incarnation: 1, Cause: &mobulav1.Cause{Kind: mobulav1.CauseKind_CAUSE_KIND_EXITED},
	}}}
}

// applyBatch numbers the commands of a batch and applies them. None may be refused.
func applyBatch(ctx context.Context, c mobulav1.ControlPlaneServiceClient, b *mobulav1.Batch) error {
	for i, command := range b.GetCommands() {
		command.Sequence = b.GetAcked() + uint64(i) + 1
	}
	answer, err := c.ApplyCommands(ctx, &mobulav1.ApplyCommandsRequest{Batch: b})
	for _, r := range answer.GetResult().GetResults() {
		if r.GetCode() != mobulav1.ResultCode_RESULT_CODE_OK {
			return fmt.Errorf("a command was refused: %s", r.GetMessage())
		}
	}
	return err
}

func randomID() []byte {
	id := make([]byte, 16)
	_, _ = rand.Read(id) // never fails
	return id
}

//go:build !mobula_thin

// Package cluster starts several nodes on this machine, to test programs that need a cluster.
//
//	nodes, err := cluster.Start(ctx, cluster.Node{CPUs: 1}, cluster.Node{CPUs: 1, Resources: map[string]float64{"disk": 1}})
//	if err != nil { … }
//	defer nodes.Close()
//	ctx, stop, err := mobula.Init(ctx, mobula.WithAddress(nodes.Address()))
//
// Each node is a child process that runs this program's executable, like the node that mobula.Init starts. It stops
// when this program exits, even if the program is killed.
package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/agent/cluster"
	"github.com/mobula-dev/mobula/clients/go/mobula"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

//nolint:gochecknoinits // A node is this program, taken over before main. Only programs that import this package shall carry the code.
func init() { agent.EmbedClusters(cluster.Open) }

// Node describes the resources and labels of a node.
type Node struct {
	// CPUs is the number of CPUs that tasks may use, and 0 means 1. The node offers the given number of GPUs even if
	// the machine lacks them.
	CPUs float64
	GPUs int
	// Memory is the memory that tasks may request, in bytes; 0 means a share of the machine's memory.
	Memory int64
	// StoreBytes is the capacity of the object store; 0 means 150 MiB.
	StoreBytes uint64
	// Resources are the node's custom resources.
	Resources map[string]float64
	// Labels are the node's labels, by name.
	Labels map[string]string
	// Lease is how long the cluster's nodes keep their work while they cannot reach the head, from five seconds to an
	// hour. Only the head may set it. 0 means MOBULA_LEASE, or else 30 seconds.
	Lease time.Duration
}

// Member is a running node.
type Member struct {
	cluster *Cluster
	process *agent.Spawned
}

// Cluster is a set of nodes, the first of which is the head. It is not safe for concurrent use.
type Cluster struct {
	members []*Member
	join    *agent.Join
}

const (
	storeBytes = 150 << 20
	// grace is how long a node may take to end in order.
	grace = 10 * time.Second
)

// Start starts a cluster and returns when all of its nodes can be used.
func Start(ctx context.Context, nodes ...Node) (*Cluster, error) {
	if len(nodes) == 0 {
		return nil, errors.New("a cluster needs a node")
	}
	c := new(Cluster)
	for _, n := range nodes {
		if _, err := c.Add(ctx, n); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	return c, nil
}

// Add starts one more node.
func (c *Cluster) Add(ctx context.Context, n Node) (*Member, error) {
	cfg := agent.Config{
		CPUs:       n.CPUs,
		GPUs:       &n.GPUs,
		Memory:     n.Memory,
		StoreBytes: n.StoreBytes,
		Resources:  maps.Clone(n.Resources),
		Labels:     maps.Clone(n.Labels),
		Build:      mobula.Version(),
		Listen:     "127.0.0.1",
		Join:       c.join,
		Lease:      n.Lease,
	}
	if n.Lease != 0 && c.join != nil {
		return nil, errors.New("only the head of a cluster can set the lease")
	}
	if cfg.CPUs == 0 {
		cfg.CPUs = 1
	}
	if cfg.StoreBytes == 0 {
		cfg.StoreBytes = storeBytes
	}
	p, err := agent.Spawn(ctx, cfg, true)
	if err != nil {
		return nil, err
	}
	m := &Member{cluster: c, process: p}
	c.members = append(c.members, m)
	if c.join == nil {
		if c.join, err = joinInfo(ctx, p.Dir()); err != nil {
			return nil, errors.Join(fmt.Errorf("ask the head how others join it: %w", err), m.Stop())
		}
	}
	return m, nil
}

// joinInfo returns the address and the token with which other nodes join the node that runs in dir.
func joinInfo(ctx context.Context, dir string) (*agent.Join, error) {
	token, err := os.ReadFile(filepath.Join(dir, "join-token"))
	if err != nil {
		return nil, err
	}
	client, err := agent.Dial(ctx, dir)
	if err != nil {
		return nil, err
	}
	nodes, err := client.ListNodes(ctx, new(mobulav1.ListNodesRequest))
	if err := errors.Join(err, client.Close()); err != nil {
		return nil, err
	}
	return &agent.Join{
		Address: nodes.GetNodes()[0].GetRecord().GetAddress(), Token: strings.TrimSpace(string(token)),
	}, nil
}

// Address returns the head's address, for mobula.WithAddress. It is empty if no node is running.
func (c *Cluster) Address() string {
	if len(c.members) == 0 {
		return ""
	}
	return c.members[0].Address()
}

// Members returns the running nodes, the head first.
func (c *Cluster) Members() []*Member { return slices.Clone(c.members) }

// Close stops all nodes gracefully, the head last.
func (c *Cluster) Close() error {
	var err error
	for len(c.members) > 0 {
		err = errors.Join(err, c.members[len(c.members)-1].Stop())
	}
	return err
}

// Address returns the node's address, for mobula.WithAddress.
func (m *Member) Address() string { return m.process.Dir() }

// Stop stops the node gracefully. If it is the head, the other nodes stop after the lease.
func (m *Member) Stop() error {
	m.leave()
	ctx, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()
	return m.process.Close(ctx)
}

// Kill kills the node, as if its machine were lost. The other nodes notice when they next need it, or after a few
// seconds.
func (m *Member) Kill() error {
	m.leave()
	return m.process.Kill()
}

func (m *Member) leave() {
	m.cluster.members = slices.DeleteFunc(m.cluster.members, func(o *Member) bool { return o == m })
}

package raynode

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/agent/cluster"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/registry"
)

// nodesMax is the most nodes that one listing may have.
const nodesMax = 10_000

// Client reads the state of a cluster.
type Client struct {
	conn  grpc.ClientConnInterface
	close func() error
}

// Dial connects to the cluster at an address: "HOST:PORT" of its head, "auto", or a node's directory. An empty address
// means MOBULA_ADDRESS, or else RAY_ADDRESS, or else "auto". Dial uses this machine's node of the cluster. If there is
// none, it asks the head with the shared secret, for which password may stand in.
func Dial(ctx context.Context, address, password string) (*Client, error) {
	address = DefaultAddress(address)
	if err := registry.RefuseList(address); err != nil {
		return nil, err
	}
	if registry.NeedsLookup(address) {
		node, err := registry.Find(ctx, address)
		if err != nil {
			if head, notHead := ParseHeadAddress(address); notHead == nil && address != registry.Auto {
				return dialHead(ctx, head.String(), password)
			}
			return nil, err
		}
		address = node.Dir
	}
	c, err := agent.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return &Client{conn: c.Conn(), close: c.Close}, nil
}

// DefaultAddress returns address, or what an empty one stands for.
func DefaultAddress(address string) string {
	return cmp.Or(address, os.Getenv("MOBULA_ADDRESS"), os.Getenv("RAY_ADDRESS"), registry.Auto)
}

func dialHead(ctx context.Context, address, password string) (*Client, error) {
	if err := CheckHead(ctx, address); err != nil {
		return nil, err
	}
	secret, err := FindSecret(password)
	if err != nil {
		return nil, err
	}
	conn, err := cluster.DialHead(ctx, address, &secret.SharedSecret)
	if err != nil {
		return nil, advise(fmt.Errorf("connect to the head at %s: %w", address, err))
	}
	return &Client{conn: conn, close: conn.Close}, nil
}

// Conn returns the connection, for the node's other services.
func (c *Client) Conn() grpc.ClientConnInterface { return c.conn }

// Close closes the connection.
func (c *Client) Close() error { return c.close() }

// Nodes returns the live and the dead nodes. With SCOPE_CLUSTER, each live node reports its own resources and object
// store.
func (c *Client) Nodes(ctx context.Context, scope mobulav1.Scope) (nodes []*mobulav1.NodeInfo, err error) {
	r := &mobulav1.ListNodesRequest{Limit: nodesMax, Scope: scope, WithoutClocks: true}
	for {
		page, err := mobulav1.NewNodeServiceClient(c.conn).ListNodes(ctx, r)
		if err != nil {
			return nil, fmt.Errorf("list the nodes: %w", err)
		}
		nodes = append(nodes, page.GetNodes()...)
		if r.PageToken = page.GetNextPageToken(); len(r.PageToken) == 0 || len(nodes) >= nodesMax {
			return nodes, nil
		}
	}
}

// Waiting returns the work that waits, and the autoscaler's report.
func (c *Client) Waiting(ctx context.Context) (*mobulav1.GetWaitingResponse, error) {
	waiting, err := mobulav1.NewActivityServiceClient(c.conn).GetWaiting(ctx,
		&mobulav1.GetWaitingRequest{Scope: mobulav1.Scope_SCOPE_CLUSTER})
	if err != nil {
		return nil, fmt.Errorf("list the waiting work: %w", err)
	}
	return waiting, nil
}

// Head returns the address of the cluster's head.
func (c *Client) Head(ctx context.Context) (HeadAddress, error) {
	nodes, err := c.liveNodes(ctx)
	if err != nil {
		return HeadAddress{}, err
	}
	for _, n := range nodes {
		if Label(n, "mobula.dev/role") == "head" {
			return ParseHeadAddress(n.GetRecord().GetAddress())
		}
	}
	return HeadAddress{}, errors.New(`this machine's node accepts no other nodes: start a head with "ray start --head"`)
}

// AwaitNodes waits until the cluster has at least a number of live nodes.
func (c *Client) AwaitNodes(ctx context.Context, want int, timeout time.Duration) error {
	deadline, retry := time.Now().Add(timeout), backoff.New(retryFirst, retryLimit/4)
	for {
		nodes, err := c.liveNodes(ctx)
		switch {
		case err != nil || len(nodes) >= want:
			return err
		case time.Now().After(deadline):
			return fmt.Errorf("only %d of %d nodes have joined within %v", len(nodes), want, timeout)
		case !retry.Wait(ctx):
			return context.Cause(ctx)
		}
	}
}

// StopOthers tells all nodes to exit now, except the local node to which the client is connected. It does not wait for
// them.
func (c *Client) StopOthers(ctx context.Context, reason string) error {
	service := mobulav1.NewNodeServiceClient(c.conn)
	self, err := service.GetStatus(ctx, new(mobulav1.GetStatusRequest))
	if err != nil {
		return err
	}
	nodes, err := c.liveNodes(ctx)
	for _, n := range nodes {
		if id := n.GetRecord().GetRef().GetNodeId(); !bytes.Equal(id, self.GetNode().GetRecord().GetRef().GetNodeId()) {
			_, failed := service.Drain(ctx, &mobulav1.DrainRequest{NodeId: id, Reason: reason, Force: true})
			err = errors.Join(err, failed)
		}
	}
	return err
}

func (c *Client) liveNodes(ctx context.Context) ([]*mobulav1.NodeInfo, error) {
	nodes, err := c.Nodes(ctx, mobulav1.Scope_SCOPE_UNSPECIFIED)
	return slices.DeleteFunc(nodes, func(n *mobulav1.NodeInfo) bool { return !IsLive(n) }), err
}

// IsLive reports whether a node is alive or draining.
func IsLive(n *mobulav1.NodeInfo) bool {
	return n.GetRecord().GetStatus() != mobulav1.NodeStatus_NODE_STATUS_DEAD
}

// Label returns the value of a node's label, or "".
func Label(n *mobulav1.NodeInfo, name string) string {
	for _, l := range n.GetRecord().GetLabels() {
		if l.GetName() == name {
			return l.GetValue()
		}
	}
	return ""
}

// FindHead returns the head that an address means. Unless the address is that of a head already, it asks this machine's
// node.
func FindHead(ctx context.Context, address string) (HeadAddress, error) {
	address = DefaultAddress(address)
	head, notHead := ParseHeadAddress(address)
	if _, notPath := os.Stat(agent.DirOf(address)); address != registry.Auto && (notHead == nil || notPath != nil) {
		return head, notHead
	}
	c, err := Dial(ctx, address, "")
	if err != nil {
		return HeadAddress{}, err
	}
	head, err = c.Head(ctx)
	return head, errors.Join(err, c.Close())
}

package peers

import (
	"maps"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

// bulkClient reads values from a node to which there may be no link. It closes its connections while it is not used.
type bulkClient struct {
	address string
	client  *transfer.Client
}

// BulkClient returns the client that reads values from a node.
func (ls *Links) BulkClient(node id.Node, address string) *transfer.Client {
	if c, ok := ls.bulk[node]; ok && c.address == address {
		return c.client
	}
	ls.dropBulkClient(node)
	c := ls.TransferClient(node, address)
	ls.bulk[node] = bulkClient{address: address, client: c}
	return c
}

// dropBulkClient closes the client for a node, which fails the pulls that read from it.
func (ls *Links) dropBulkClient(node id.Node) {
	if c, ok := ls.bulk[node]; ok && ls.Loop.GoBackground(func() { _ = c.client.Close() }) { // Close never fails.
		delete(ls.bulk, node)
	}
}

// CloseBulkClients closes all clients that BulkClient has returned. It is called without the lock, after all pulls have
// ended.
func (ls *Links) CloseBulkClients() {
	ls.Loop.Lock()
	clients := maps.Clone(ls.bulk)
	ls.Loop.Unlock()
	for _, c := range clients {
		_ = c.client.Close() // Close never fails.
	}
}

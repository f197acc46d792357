// Package distribution lets many nodes get the same bytes at the speed of their links.
//
// Readers pass the bytes on to each other, in the order that package objectpull decides. [Traffic] has what all values
// and files of a node share: the load of the sources, and the reports of the node's own rate. [FileReader] and
// [FileOrigin] distribute the programs and directories of jobs. Package remoteobjects distributes values.
//
// # Invariants
//
//   - A file is read from other readers only if they have the same origin, and the origin has named them.
//   - If the origin cannot arrange that, the reader reads from the origin itself.
package distribution

import (
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

// Components are the components of this package.
type Components struct {
	Traffic *Traffic
	Reader  *FileReader
	Origin  *FileOrigin
}

// New creates the components.
func New(k *kernel.Components) *Components {
	traffic := &Traffic{Shared: k.Shared}
	return &Components{
		Traffic: traffic,
		Reader:  &FileReader{Shared: k.Shared, traffic: traffic, pulls: make(map[transfer.Key]*filePull)},
		Origin:  &FileOrigin{Shared: k.Shared, traffic: traffic, offers: make(map[file]*offer)},
	}
}

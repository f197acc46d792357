package service

import "github.com/mobula-dev/mobula/nodemanager/ownership"

// The result of a stream with Template.collects_items has the refs of all its items, as for Python's
// num_returns="dynamic". No client reads such a stream. Each node on the way holds the items until the run has
// finished, and from then on the result holds them. They are reconstructed like the items of any stream.

// collectsItems reports whether a run must hold its items, because its result is still missing.
func collectsItems(t *task) bool {
	return t.tmpl.frame.GetCollectsItems() && t.original().object().Value() == nil
}

// hasNoReader reports whether a stream collects its items, and this node is its owner.
func hasNoReader(t *task) bool { return t.tmpl.frame.GetCollectsItems() && t.from.link == nil }

// collect holds an item until the run has finished.
func (x *extras) collect(dir *ownership.Directory, item *ownership.Object) {
	dir.Retain(item)
	x.collected = append(x.collected, item)
}

// dropCollected reverses collect.
func (x *extras) dropCollected(dir *ownership.Directory) {
	for _, item := range x.collected {
		dir.Drop(item)
	}
	x.collected = nil
}

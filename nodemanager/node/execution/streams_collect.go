package execution

import "github.com/mobula-dev/mobula/nodemanager/node/kernel"

// The result of a stream with Template.collects_items has the refs of all its items, as for Python's
// num_returns="dynamic". No client reads such a stream. Each node on the way holds the items until the run has
// finished, and from then on the result holds them. They are reconstructed like the items of any stream.

// CollectsItems reports whether a run must hold its items, because its result is still missing.
func CollectsItems(t *kernel.Task) bool {
	return t.Template.Frame.GetCollectsItems() && t.Original().Object().Value() == nil
}

// hasNoReader reports whether a stream collects its items, and this node is its owner.
func hasNoReader(t *kernel.Task) bool {
	return t.Template.Frame.GetCollectsItems() && !t.ForwardedHere()
}

package view

import (
	"bytes"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/mobula-dev/mobula/internal/bytesize"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// sourcesMax is how many source nodes a description of transfers names.
const sourcesMax = 3

// waitsForTransfer reports whether a task has a worker of this node, and is not sent to it because an argument is being
// pulled.
func (ex *Explainer) waitsForTransfer(t *kernel.Task) bool {
	if t.Done() || t.Run != 0 || t.Worker() == nil {
		return false
	}
	return slices.ContainsFunc(t.Refs[:t.Args], func(o *ownership.Object) bool {
		_, pulled := ex.Cluster.Objects.PullProgress(o.ID)
		return pulled
	})
}

// explainPulledArgs describes the pulls of a task for which waitsForTransfer holds.
func (ex *Explainer) explainPulledArgs(t *kernel.Task) string {
	return "waits for " + describePulls(ex.pullsOf(func(yield func(id.Object) bool) {
		for _, o := range t.Refs[:t.Args] {
			if !yield(o.ID) {
				return
			}
		}
	}))
}

// explainPulledGets returns the clause that follows "waits in a get" if a blocked task waits for pulls. Otherwise it
// returns "".
func (ex *Explainer) explainPulledGets(t *kernel.Task) string {
	if pulls := ex.pullsOf(requestedBy(t)); len(pulls) > 0 {
		return ", for " + describePulls(pulls)
	}
	return ""
}

// requestedBy yields objects that a blocked task waits for, which include those that are being pulled. Until the worker
// reports them, the requests of an isolated process stand for them, and those of a shared process are left out.
func requestedBy(t *kernel.Task) iter.Seq[id.Object] {
	reported := t.Extras().Awaited
	if w := t.Worker(); len(reported) == 0 && w.Isolated {
		return w.Session.Fetching()
	}
	return func(yield func(id.Object) bool) {
		for _, get := range reported {
			for oid := range slices.Chunk(get.GetObjectIds(), id.ObjectSize) {
				if len(oid) == id.ObjectSize && !yield(id.Object(oid)) {
					return
				}
			}
		}
	}
}

// pullsOf returns the pulls of some objects, in no particular order. An object that is repeated counts once.
func (ex *Explainer) pullsOf(objects iter.Seq[id.Object]) []kernel.PullProgress {
	pulls := make(map[id.Object]kernel.PullProgress)
	for oid := range objects {
		if p, pulled := ex.Cluster.Objects.PullProgress(oid); pulled {
			pulls[oid] = p
		}
	}
	return slices.Collect(maps.Values(pulls))
}

// describePulls sums up one or more pulls. A pull without a source adds neither a node nor a rate.
func describePulls(pulls []kernel.PullProgress) string {
	var arrived, size uint64
	var rate float64 // in bytes per second
	var sources []id.Node
	for _, p := range pulls {
		arrived, size = arrived+p.ArrivedBytes, size+p.SizeBytes
		if p.Source != (id.Node{}) {
			sources = append(sources, p.Source)
		}
		if p.Elapsed > 0 {
			rate += float64(p.ArrivedBytes) / p.Elapsed.Seconds()
		}
	}
	text := fmt.Sprintf("the transfer of %s: %s of %s have arrived", counted(len(pulls), "value"),
		bytesize.Format(arrived), bytesize.Format(size))
	if len(sources) > 0 {
		text += fmt.Sprintf(" from %s, at %s/s", nameSources(sources), bytesize.Format(uint64(rate)))
	}
	if without := len(pulls) - len(sources); without > 0 {
		text += "; no source yet for " + counted(without, "value")
	}
	return text
}

// nameSources names the first distinct nodes by their ids, and counts the others.
func nameSources(sources []id.Node) string {
	nodes := slices.Compact(slices.SortedFunc(slices.Values(sources), func(a, b id.Node) int {
		return bytes.Compare(a[:], b[:])
	}))
	var names []string
	for _, node := range nodes[:min(len(nodes), sourcesMax)] {
		names = append(names, "node "+node.String())
	}
	if len(nodes) > sourcesMax {
		names = append(names, counted(len(nodes)-sourcesMax, "other node"))
	}
	return strings.Join(names, " and ")
}

// counted returns a number with a noun whose plural ends in "s".
func counted(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

package placement

import (
	"slices"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/labels"
)

// The search treats a bundle's label selector as one more resource. The bundle needs one unit of it. A node that
// matches has enough for all bundles, and other nodes have none. So every strategy applies selectors in the way that it
// applies resources.

// SelectorKey encodes the conditions of a bundle, so that only equal lists give equal keys. It returns "" if there are
// none.
func SelectorKey(b *mobulav1.BundleDemand) string {
	var key strings.Builder
	for _, l := range b.GetLabels() {
		key.WriteString(l.GetName() + "\x00" + l.GetValue() + "\x00")
	}
	return key.String()
}

// selectorColumn returns the resource that stands for some conditions in a group with that many bundles, and the
// conditions as text.
func (c *Cluster) selectorColumn(conditions []*mobulav1.NodeLabel, bundles int) (*column, string) {
	col := &column{total: make([]int64, len(c.nodes)), selector: true}
	for slot, n := range c.nodes {
		if !slices.ContainsFunc(conditions, func(l *mobulav1.NodeLabel) bool {
			return !labels.Meets(n.labels, l.GetName(), l.GetValue())
		}) {
			col.total[slot] = int64(bundles)
			col.owners++
		}
	}
	col.free = col.total // The column is used for one search, and nothing is subtracted until that search is over.
	words := make([]string, len(conditions))
	for i, l := range conditions {
		words[i] = l.GetName() + "=" + l.GetValue()
	}
	return col, strings.Join(words, ",")
}

// splitSelectors separates the wants that stand for selectors from the others, and returns those selectors as text.
func (d *demand) splitSelectors(wants []want) (resources, selectors []want, text string) {
	var words []string
	for _, w := range wants {
		if d.columns[w.column].selector {
			selectors, words = append(selectors, w), append(words, d.names[w.column])
		} else {
			resources = append(resources, w)
		}
	}
	return resources, selectors, strings.Join(words, ",")
}

package importrules

import (
	"fmt"
	"slices"
)

// nodeLayers lists the layers of the node manager from top to bottom. docs/ARCHITECTURE.md draws them.
var nodeLayers = []string{"nodemanager/cluster", "nodemanager/node", "nodemanager/system", "nodemanager/pure"}

// nodeTestDir has the harness with which the tests of these packages start nodes.
const nodeTestDir = "nodemanager/nodetest"

// nodeLayerOf returns the index in nodeLayers of the layer that holds dir, or -1 if no layer does.
func nodeLayerOf(dir string) int {
	return slices.IndexFunc(nodeLayers, func(layer string) bool { return within(dir, layer) })
}

func nodeLayersImportDownwards(m *module) []string {
	var bad []string
	for _, f := range m.files {
		if !within(f.dir, "nodemanager") || f.dir == nodeTestDir {
			continue
		}
		own := nodeLayerOf(f.dir)
		if own < 0 {
			bad = append(bad, f.path+" is in no layer of the node manager: see docs/ARCHITECTURE.md")
		}
		for _, dir := range f.local {
			if imported := nodeLayerOf(dir); !f.test && imported >= 0 && imported < own {
				bad = append(bad, fmt.Sprintf("%s imports %s, which is on a higher layer", f.path, dir))
			}
		}
	}
	return bad
}

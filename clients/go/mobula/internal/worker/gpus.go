package worker

import (
	"encoding/json"
	"os"
	"strconv"
	"strings"
	"sync"

	"github.com/mobula-dev/mobula/internal/accelerator"
)

const (
	visibleVariable = "CUDA_VISIBLE_DEVICES"
	// keepVisibleVariable is set by programs that choose among all GPUs themselves.
	keepVisibleVariable = "RAY_EXPERIMENTAL_NOSET_CUDA_VISIBLE_DEVICES"
)

// gpus are the GPUs of this process. They are assigned at most once, because CUDA reads CUDA_VISIBLE_DEVICES only once:
// an actor keeps its GPUs, and the process exits after a task that has some.
type gpus struct {
	mu      sync.Mutex
	indexes []uint32 // in the node's list; guarded by mu
	ids     []string // CUDA's names for them; guarded by mu
}

// assign returns the GPUs with which the node has started the process. A node of an earlier version starts it with all
// GPUs, and assign then restricts it to those of its first call that has some.
func (g *gpus) assign(indexes []uint32) (assigned []uint32, ids []string, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(indexes) == 0 || g.indexes != nil {
		return g.indexes, g.ids, nil
	}
	if text := os.Getenv(accelerator.AssignedVariable); text != "" {
		var devices map[string]accelerator.Assigned
		err = json.Unmarshal([]byte(text), &devices)
		g.indexes, g.ids = devices[accelerator.GPU].Indexes, devices[accelerator.GPU].IDs
		return g.indexes, g.ids, err
	}
	g.indexes = indexes
	visible := strings.FieldsFunc(os.Getenv(visibleVariable), func(r rune) bool { return r == ',' || r == ' ' })
	for _, i := range indexes {
		if int(i) < len(visible) {
			g.ids = append(g.ids, visible[i])
		} else {
			g.ids = append(g.ids, strconv.Itoa(int(i)))
		}
	}
	if keep := strings.ToLower(os.Getenv(keepVisibleVariable)); keep != "1" && keep != "true" {
		err = os.Setenv(visibleVariable, strings.Join(g.ids, ","))
	}
	return g.indexes, g.ids, err
}

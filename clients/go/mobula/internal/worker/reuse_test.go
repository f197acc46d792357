package worker

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

func TestCallsThatReuseMemoryDoNotSeeEachOther(t *testing.T) {
	t.Parallel()
	const calls = 100
	h, kept := start(t), make(chan context.Context, calls)
	keep := h.body("keep", func(ctx context.Context) error { kept <- ctx; return nil })
	fail := h.body("fail", func(context.Context) error { return errors.New("on purpose") })
	for i := range byte(calls) {
		h.ok(h.call(0, uint32(aFunction), keep, func(m *mobulav1.Execute) {
			if m.TaskId[0] = i; i%2 == 0 {
				m.TimeoutNs, m.Resources = int64(time.Hour), map[string]int64{"CPU": int64(i)}
			}
		}))
		h.failed(h.call(0, uint32(aFunction), fail), "on purpose")
	}
	for i := range byte(calls) {
		ctx := <-kept
		_, task := core.From(ctx)
		_, limited := ctx.Deadline()
		if cpus, has := task.Resources["CPU"]; task.ID != (id.Task{i}) || limited != (i%2 == 0) || has != limited ||
			has && cpus != int64(i) {
			t.Errorf("call %d has the id %v and the resources %v; has a deadline: %v", i, task.ID,
				task.Resources, limited)
		}
		task.Blocker.Block(nil) // A goroutine may outlive its call.
		task.Blocker.Unblock(nil)
	}
}

package integration

import (
	"maps"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/integration/work"
)

func TestWorkerInheritsItsNodesEnvironmentAndSeesOnlyItsOwnGPUs(t *testing.T) {
	const visible = "CUDA_VISIBLE_DEVICES"
	t.Setenv(visible, "5,GPU-abc")
	t.Setenv("NCCL_DEBUG", "INFO")
	t.Setenv("MOBULA_JOIN_TOKEN", "secret")
	ctx := harness.Open(t, mobula.WithGPUs(2))
	names := []string{visible, "NCCL_DEBUG", "MOBULA_JOIN_TOKEN"}
	var queued []mobula.Ref[work.Surroundings]
	for range 4 {
		queued = append(queued, work.LookRemote(ctx, names, mobula.GPU(1)))
	}
	for _, ref := range queued {
		if got := harness.Get(t, ref).Env[visible]; got != "5" && got != "GPU-abc" {
			t.Errorf("a task with one GPU sees %q", got)
		}
	}
	// Neither task may get a process that an earlier task has restricted to one GPU.
	for _, option := range []mobula.Option{mobula.GPU(2), mobula.IsolateProcess()} {
		got := harness.Get(t, work.LookRemote(ctx, names, option)).Env
		if want := map[string]string{visible: "5,GPU-abc", "NCCL_DEBUG": "INFO"}; !maps.Equal(got, want) {
			t.Errorf("the task sees %v, want %v", got, want)
		}
	}
}

func TestWorkerExitsAfterATaskWithAGPU(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		ctx := harness.Open(t, mobula.WithGPUs(1))
		first := harness.Get(t, work.HereRemote(ctx, mobula.GPU(1))).PID
		if second := harness.Get(t, work.HereRemote(ctx, mobula.GPU(1))).PID; second == first {
			t.Errorf("process %d has run both tasks", first)
		}
		allGone(t, []int{first})
	})
}

package integration

import (
	"bytes"
	"runtime"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/integration/work"
)

func TestAProgramKeepsMoreSmallValuesThanItsBudgetAndTheStore(t *testing.T) {
	t.Setenv("MOBULA_JOB_BYTES", "1MiB")
	harness.Alone(t, func() {
		const count, size = 1000, 90_000
		ctx := harness.Open(t, mobula.WithStoreBytes(16*mib), mobula.WithSpillDir(t.TempDir()))
		var refs []mobula.Ref[[]byte]
		for i := range uint64(count / 2) {
			ref, err := mobula.Put(ctx, work.Pattern(size, i))
			if err != nil {
				t.Fatal(err)
			}
			refs = append(refs, ref)
		}
		for _, ref := range refs {
			refs = append(refs, work.EchoRefs(ctx, ref))
		}
		for i, ref := range refs {
			if !bytes.Equal(harness.Get(t, ref), work.Pattern(size, uint64(i%(count/2)))) {
				t.Fatalf("value %d differs", i)
			}
		}
		var m runtime.MemStats
		runtime.GC()
		if runtime.ReadMemStats(&m); m.HeapAlloc > count*size/2 {
			t.Errorf("the driver keeps %d bytes", m.HeapAlloc)
		}
		runtime.KeepAlive(refs)
	})
}

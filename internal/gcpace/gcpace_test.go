package gcpace

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
	"time"
)

func TestGarbageStaysWithinItsBounds(t *testing.T) {
	t.Parallel()
	bounded := Garbage{Min: 24 << 20, Max: 96 << 20}
	for _, c := range []struct {
		g    Garbage
		live uint64
		busy bool
		want int
	}{
		{bounded, 0, false, 100},
		{bounded, 10 << 20, false, 100},
		{bounded, 0, true, 600},
		{bounded, 12 << 20, true, 200},
		{bounded, 96 << 20, true, 100},
		{bounded, 192 << 20, true, 50},
		{bounded, 300 << 20, false, 32},
		{bounded, 8 << 30, true, percentMin},
		{Garbage{Min: 16 << 20}, 8 << 30, true, 100},
	} {
		if got := c.g.percent(c.live, c.busy); got != c.want {
			t.Errorf("%+v: the heap may grow by %d %%", c, got)
		}
	}
}

func TestTheProgramsOwnSettingIsKept(t *testing.T) {
	t.Setenv("GOGC", "")
	defer debug.SetGCPercent(debug.SetGCPercent(defaultPercent))
	collect := func() uint64 {
		runtime.GC()
		s := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		metrics.Read(s)
		return s[0].Value.Uint64()
	}
	Start(t.Context(), Garbage{Min: 16 << 20})
	for deadline := time.Now().Add(time.Minute); collect() != 400; {
		if time.Now().After(deadline) {
			t.Fatal("frequent collections have not raised GOGC")
		}
	}
	debug.SetGCPercent(70)
	large := make([]byte, 64<<20) // GOGC would return to 100 for this heap.
	for range 50 {
		if got := collect(); got != 70 {
			t.Fatalf("GOGC is %d after the program has set 70", got)
		}
	}
	runtime.KeepAlive(large)
}

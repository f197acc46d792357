package profiles

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/google/pprof/profile"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func TestMergeKeepsEachWorkersSamplesAndNamesTheOthers(t *testing.T) {
	t.Parallel()
	cpu := &profile.ValueType{Type: "cpu", Unit: "nanoseconds"}
	var one bytes.Buffer
	p := &profile.Profile{
		SampleType:    []*profile.ValueType{cpu},
		PeriodType:    cpu,
		Sample:        []*profile.Sample{{Value: []int64{7}}},
		DurationNanos: 1e9,
	}
	if err := p.Write(&one); err != nil {
		t.Fatal(err)
	}
	workers := []*mobulav1.SampledWorker{
		{WorkerId: []byte{1}, Pprof: one.Bytes()}, {WorkerId: []byte{2}, Pprof: one.Bytes()},
		{Error: "It has exited."}, {Pprof: []byte("junk")}, {},
	}
	file, leftOut, err := Merge(workers, time.Second)
	if err != nil || len(leftOut) != 3 || !strings.HasSuffix(leftOut[0], "It has exited.") {
		t.Fatalf("it leaves out %q: %v", leftOut, err)
	}
	if p, err = profile.ParseData(file); err != nil || len(p.Sample) != 2 || !p.Sample[1].HasLabel("worker", "02") ||
		p.DurationNanos != 1e9 {
		t.Errorf("the merged profile is %v: %v", p, err)
	}
	if _, _, err := Merge(workers[2:], time.Second); err == nil {
		t.Error("it merges no profile without an error")
	}
}

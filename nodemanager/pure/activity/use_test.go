package activity

import "testing"

func TestOnlyAFarHigherUseThanRequestedIsReported(t *testing.T) {
	t.Parallel()
	const mib, second = 1 << 20, 1e9
	for _, c := range []struct {
		name        string
		sample      UseSample
		cpus        float64
		bytes       uint64
		memory, cpu bool
	}{
		{"no request", UseSample{Bytes: 1025 * mib}, 0, 0, true, false},
		{"modest, without a request", UseSample{Bytes: 1000 * mib, Ns: second, CPUNs: second}, 0, 0, false, false},
		{"a small request", UseSample{Bytes: 200 * mib}, 1, 10 * mib, false, false},
		{"twice the request", UseSample{Bytes: 601 * mib}, 1, 300 * mib, true, false},
		{"less than twice", UseSample{Bytes: 7000 * mib}, 1, 4000 * mib, false, false},
		{"many threads", UseSample{Ns: second, CPUNs: 4 * second}, 2, 0, false, true},
		{"many threads for a moment", UseSample{Ns: second / 2, CPUNs: 4 * second}, 2, 0, false, false},
		{"shared", UseSample{Bytes: 9000 * mib, Ns: second, CPUNs: 4 * second, Shared: true}, 1, 0, false, false},
	} {
		var u Use
		var f Function
		u.Add(c.sample)
		f.Compare(&u, c.cpus, c.bytes)
		row := f.row(Live{}, 0)
		if (row.GetMemoryOveruse() != nil) != c.memory || (row.GetCpuOveruse() != nil) != c.cpu {
			t.Errorf("%s: the summary is %v", c.name, row)
		}
	}
}

func TestTheSummaryOfSeveralNodesKeepsTheLargestExcess(t *testing.T) {
	t.Parallel()
	a, b := Function{peakBytes: 9, memoryOveruse: overuse{9, 4}}, Function{peakBytes: 8, memoryOveruse: overuse{8, 1}}
	sum := a.row(Live{}, 0)
	addProgress(sum, b.row(Live{}, 0))
	if sum.GetPeakMemoryBytes() != 9 || sum.GetMemoryOveruse().GetUsed() != 8 || sum.GetCpuOveruse() != nil {
		t.Errorf("the sum is %v", sum)
	}
}

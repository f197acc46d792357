package activity

import mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

// A node keeps ten minutes of samples by the second, and a day of samples by the minute.
const (
	secondsKept = 600     // limits.md: usageSeconds
	minutesKept = 24 * 60 // limits.md: usageMinutes
)

// Sample is the use of a node at one time. The fields are those of mobulav1.NodeUsage.
type Sample struct {
	UnixS                                 int64
	CPUsUsed, CPUsReserved, GPUsReserved  float64
	MemoryBytes, StoreBytes, SpilledBytes float64
	TasksPerSecond                        float64
	GPUsUsed, GPUMemoryBytes              float64
}

// GPULoad is the sum over the GPUs of a node.
type GPULoad struct {
	// Busy is the utilization, where 1 is one busy GPU.
	Busy float64
	// MemoryBytes is the memory in use, and MemoryCapacityBytes all memory.
	MemoryBytes, MemoryCapacityBytes float64
	// Devices has the load of each GPU, in the node's order.
	Devices []DeviceLoad
}

// UnknownUtilization is the utilization of a GPU that reports only its memory. Readers must accept any negative number.
const UnknownUtilization = -1

// DeviceLoad is the load of one GPU. The fields are those of mobulav1.GPUUsage. If the GPU does not report its memory,
// the capacity is 0. If it reports nothing, the UUID is empty too.
type DeviceLoad struct {
	UUID                             string
	Utilization                      float64
	MemoryBytes, MemoryCapacityBytes uint64
}

// Series keeps the samples of a node.
type Series struct {
	seconds, minutes Ring[Sample]
	newest           int64  // the time of the latest sample
	minute           Sample // the mean of the current minute
	inMinute         int    // the number of samples in that mean
}

// NewSeries returns a series without samples.
func NewSeries() Series {
	return Series{seconds: NewRing[Sample](secondsKept), minutes: NewRing[Sample](minutesKept)}
}

// Add adds the sample of one second. It ignores a sample that is not newer than the previous one.
func (s *Series) Add(x Sample) {
	if x.UnixS <= s.newest {
		return
	}
	s.newest = x.UnixS
	s.seconds.Add(x)
	if minute := x.UnixS - x.UnixS%60; minute != s.minute.UnixS {
		if s.inMinute > 0 {
			s.minutes.Add(s.minute)
		}
		s.minute, s.inMinute = Sample{UnixS: minute}, 0
	}
	s.inMinute++
	means := s.minute.values()
	for i, value := range x.values() {
		*means[i] += (*value - *means[i]) / float64(s.inMinute)
	}
}

func (x *Sample) values() [9]*float64 {
	return [...]*float64{
		&x.CPUsUsed, &x.CPUsReserved, &x.GPUsReserved, &x.MemoryBytes, &x.StoreBytes, &x.SpilledBytes,
		&x.TasksPerSecond, &x.GPUsUsed, &x.GPUMemoryBytes,
	}
}

// Fill appends the samples after a time to the series of u. By the minute, the last sample is the mean of the current
// minute so far.
func (s *Series) Fill(u *mobulav1.NodeUsage, byMinute bool, after int64) {
	columns := [...]*[]float64{
		&u.CpusUsed, &u.CpusReserved, &u.GpusReserved, &u.MemoryBytes, &u.StoreBytes, &u.SpilledBytes,
		&u.TasksPerSecond, &u.GpusUsed, &u.GpuMemoryBytes,
	}
	add := func(x *Sample) {
		if x.UnixS*1e9 <= after {
			return
		}
		u.UnixS = append(u.UnixS, float64(x.UnixS))
		for i, value := range x.values() {
			*columns[i] = append(*columns[i], *value)
		}
	}
	samples := &s.seconds
	if byMinute {
		samples = &s.minutes
	}
	for x := range samples.All() {
		add(x)
	}
	if byMinute && s.inMinute > 0 {
		add(&s.minute)
	}
}

package segment

import (
	"runtime"
	"sync"
	"sync/atomic"
)

const (
	// splitBytes is the size above which a copy is split between threads. Two cores copy 26 GB/s and one core 20 GB/s.
	// But waking a thread takes about ten microseconds, in which one core copies 200 KB.
	splitBytes = 4 << 20
	// chunkBytes is how much a thread copies at a time. It is smaller than splitBytes, so that the other threads can
	// take over the work of a delayed thread. One chunk takes about 100 microseconds.
	chunkBytes = 2 << 20
	// threadsMax limits the threads that copy one object or fault in one range. A few threads saturate the memory
	// bandwidth.
	threadsMax = 4
)

// CopyInto copies src to the start of dst, which must be at least as long, and returns the number of bytes. It shares
// long copies between threads.
func CopyInto(dst, src []byte) int {
	dst = dst[:len(src)]
	if len(src) <= splitBytes {
		return copy(dst, src)
	}
	parallel((len(src)+chunkBytes-1)/chunkBytes, func(i int) {
		from := i * chunkBytes
		to := min(from+chunkBytes, len(src))
		copy(dst[from:to], src[from:to])
	})
	return len(src)
}

// parallel calls f once for each number from 0 to n-1, and waits for all calls. It uses up to threadsMax goroutines,
// including the caller's.
func parallel(n int, f func(int)) {
	threads := min(n, runtime.GOMAXPROCS(0), threadsMax)
	if threads < 2 {
		for i := range n {
			f(i)
		}
		return
	}
	var next atomic.Int64
	work := func() {
		for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
			f(i)
		}
	}
	var wg sync.WaitGroup
	for range threads - 1 {
		wg.Go(work)
	}
	work()
	wg.Wait()
}

package lifecycle

// backoff returns the pause after an attempt has failed, in nanoseconds. After attempt 1, the pause is between first
// and twice that. The range doubles with each attempt until its upper end is most. The seed and the attempt choose the
// point in the range, so tasks that have failed together are not retried together.
func backoff(first, most int64, attempt uint32, seed uint64) int64 {
	high := first
	for n := attempt; n > 0 && high > 0 && high < most; n-- {
		high = min(2*high, most)
	}
	low := max(first, high/2)
	return low + int64(mix(mix(seed)+uint64(attempt))%uint64(high-low+1))
}

// mix is the finalizer of SplitMix64. It maps similar numbers to unrelated ones.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

package speculation

import "slices"

const (
	// samplesMax is how many of the latest run times describe a kind.
	samplesMax = 64
	// samplesMin is how many tasks of a kind must have finished before another one can count as slow.
	samplesMin = 3 // limits.md: speculationSamples
	// marginMin is the least time by which a slow task exceeds the median. Shorter delays are noise of the machine.
	marginMin = 100e6 // limits.md: speculationMargin
	// marginDivisor makes that margin at least a quarter of the median. An extra attempt then finishes after 2.25 times
	// the median.
	marginDivisor = 4
	// deviations makes it at least that many median absolute deviations, for a kind whose run times vary.
	deviations = 4
	// earnDivisor is the run time of finished tasks that pays for one nanosecond of an extra attempt that loses.
	earnDivisor = 100
	// overdraft is for how many typical tasks a kind may start extra attempts that it has not paid for.
	overdraft = 3 // limits.md: speculationOverdraft
	// savingsMax is for how many typical tasks a kind can save its budget.
	savingsMax = 256
)

// Kind has the run times of tasks with the same code and options, and the budget of their extra attempts. The zero
// value is a kind without finished tasks.
type Kind struct {
	samples []int64 // a ring
	next    int     // the index of the oldest sample, once the ring is full

	median, slowAfter int64 // valid unless stale is set
	stale             bool

	balance int64 // the run time that extra attempts may still waste
	running int64 // the extra attempts that have neither won nor lost
}

// Finished records that a task has succeeded after runNs nanoseconds.
func (k *Kind) Finished(runNs int64) {
	if len(k.samples) < samplesMax {
		k.samples = append(k.samples, runNs)
	} else {
		k.samples[k.next], k.next = runNs, (k.next+1)%samplesMax
	}
	k.stale = true
	k.balance += runNs / earnDivisor
}

// Started records that an extra attempt has started. Won or Lost follows.
func (k *Kind) Started() { k.running++ }

// Won records that an extra attempt has replaced the earlier one. It has saved time, so it pays for another one.
func (k *Kind) Won() {
	k.refresh()
	k.running--
	k.balance += k.median
}

// Lost records that an extra attempt was given up after runNs nanoseconds.
func (k *Kind) Lost(runNs int64) {
	k.running--
	k.balance -= runNs
}

// isSlow reports whether an attempt of that age has run much longer than the others of its kind.
func (k *Kind) isSlow(age int64) bool {
	k.refresh()
	return len(k.samples) >= samplesMin && age > k.slowAfter
}

// affords reports whether the budget covers the extra attempts that run, and some more time.
func (k *Kind) affords(more int64) bool {
	k.refresh()
	return k.balance-k.running*k.median-more >= -overdraft*k.median
}

// refresh computes what follows from the samples. The median and its deviation ignore a minority of slow tasks.
func (k *Kind) refresh() {
	if !k.stale {
		return
	}
	k.stale = false
	values := slices.Clone(k.samples)
	k.median = medianOf(values)
	for i, v := range values {
		values[i] = max(v-k.median, k.median-v)
	}
	k.slowAfter = k.median + max(marginMin, k.median/marginDivisor, deviations*medianOf(values))
	k.balance = min(k.balance, savingsMax*k.median)
}

// medianOf sorts values, and returns the lower median.
func medianOf(values []int64) int64 {
	slices.Sort(values)
	return values[(len(values)-1)/2]
}

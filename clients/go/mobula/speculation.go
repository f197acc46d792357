package mobula

import (
	"cmp"
	"os"
	"strconv"

	"github.com/mobula-dev/mobula/internal/option"
)

// SpeculativeAttempts allows up to n extra attempts of a task while an earlier one may still run. One starts on an idle
// CPU of another node when the task's node is silent, or when the task runs much longer than others of its function.
// The first result wins, and the other attempt is cancelled. The default is MOBULA_SPECULATIVE_ATTEMPTS in the driver's
// environment, or else 0.
//
// The task must be safe to run twice at the same time. Streams, tasks without retries, and tasks with a placement group
// or a node affinity refuse the option.
func SpeculativeAttempts(n int) Option { return number("speculative_attempts", n) }

// jobSpeculativeAttempts returns the job's default for that option.
func jobSpeculativeAttempts() (int32, error) {
	text := cmp.Or(os.Getenv("MOBULA_SPECULATIVE_ATTEMPTS"), "0")
	n, err := strconv.ParseInt(text, 10, 32)
	if k := option.Find("speculative_attempts"); err != nil || !k.Allows(n) {
		return 0, &Error{
			Kind:    InvalidArgument,
			Message: "MOBULA_SPECULATIVE_ATTEMPTS must be " + k.Range() + ", not " + text,
		}
	}
	return int32(n), nil
}

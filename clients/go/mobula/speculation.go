package mobula

import (
	"cmp"
	"os"
	"strconv"

	"github.com/mobula-dev/mobula/internal/option"
)

// jobSpeculativeAttempts returns the job's default for the option SpeculativeAttempts.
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

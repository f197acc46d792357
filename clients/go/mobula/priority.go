package mobula

import (
	"cmp"
	"os"
	"strconv"

	"github.com/mobula-dev/mobula/internal/option"
)

// WithPriority sets the job's priority, from -9 to 9. The waiting work of a job with a higher priority starts first,
// and running work is never stopped. The default is MOBULA_PRIORITY, or else 0.
func WithPriority(n int) InitOption { return func(c *initConfig) { c.priority = strconv.Itoa(n) } }

// jobPriority returns the priority that the option or the environment gives.
func (c *initConfig) jobPriority() (int32, error) {
	return jobOption("priority", "WithPriority or MOBULA_PRIORITY", cmp.Or(c.priority, os.Getenv("MOBULA_PRIORITY")))
}

// jobSpeculativeAttempts returns the job's default for the option SpeculativeAttempts.
func jobSpeculativeAttempts() (int32, error) {
	const variable = "MOBULA_SPECULATIVE_ATTEMPTS"
	return jobOption("speculative_attempts", variable, os.Getenv(variable))
}

// jobOption parses the value that a job gives to a numeric option. An empty text means 0. source names the text in the
// error.
func jobOption(name, source, text string) (int32, error) {
	n, err := strconv.ParseInt(cmp.Or(text, "0"), 10, 32)
	if k := option.Find(name); err != nil || !k.Allows(n) {
		return 0, &Error{Kind: InvalidArgument, Message: source + " must be " + k.Range() + ", not " + text}
	}
	return int32(n), nil
}

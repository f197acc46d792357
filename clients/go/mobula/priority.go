package mobula

import (
	"cmp"
	"fmt"
	"os"
	"strconv"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// priorityMax is the highest priority. Its negative is the lowest.
const priorityMax = 9

// Priority orders a task or an actor among the waiting work of its own job. It is from -9 to 9, the default is 0, and
// higher starts first. It does not apply to method calls, and nested tasks do not inherit it.
func Priority(n int) Option {
	return Option{Apply: func(o *mobulav1.Options) error {
		if n < -priorityMax || n > priorityMax {
			return fmt.Errorf("option Priority: %d must be from -9 to 9", n)
		}
		o.Priority = new(int32(n))
		return nil
	}}
}

// WithPriority sets the job's priority, from -9 to 9. The waiting work of a job with a higher priority starts first,
// and running work is never stopped. The default is MOBULA_PRIORITY, or else 0.
func WithPriority(n int) InitOption { return func(c *initConfig) { c.priority = strconv.Itoa(n) } }

// jobPriority returns the priority that the option or the environment gives.
func (c *initConfig) jobPriority() (int32, error) {
	text := cmp.Or(c.priority, os.Getenv("MOBULA_PRIORITY"), "0")
	n, err := strconv.ParseInt(text, 10, 32)
	if err != nil || n < -priorityMax || n > priorityMax {
		return 0, &Error{
			Kind:    InvalidArgument,
			Message: "WithPriority or MOBULA_PRIORITY must be an integer from -9 to 9, not " + text,
		}
	}
	return int32(n), nil
}

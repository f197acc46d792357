package schema

import (
	"strconv"
	"time"
)

// Seconds returns the value of a duration option, such as "500ms", as a literal number of seconds.
func Seconds(value string) string { return inUnits(value, time.Second) }

// Milliseconds is like Seconds, in milliseconds.
func Milliseconds(value string) string { return inUnits(value, time.Millisecond) }

// inUnits converts a duration. A malformed value becomes a string literal, which every client refuses.
func inUnits(value string, unit time.Duration) string {
	d, err := time.ParseDuration(value)
	if err != nil {
		return strconv.Quote(value)
	}
	return strconv.FormatFloat(float64(d)/float64(unit), 'f', -1, 64)
}

package rayapi

import (
	"encoding/hex"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// DefaultLimit is the number of rows in an answer, unless the request has a limit.
	DefaultLimit = 100
	// LimitMax is the most rows that one call to a node may ask for.
	LimitMax = 10_000
	// defaultTimeout limits the time for a request without a timeout. timeoutMax leaves time to send the answer.
	defaultTimeout, timeoutMax = 30 * time.Second, 100 * time.Second
)

// parameters reads the parameters of a request. It keeps the first error, so that a caller checks once.
type parameters struct {
	url.Values
	err error
}

func (p *parameters) fail(format string, args ...any) {
	if p.err == nil {
		p.err = badRequest(format, args...)
	}
}

func (p *parameters) integer(name string, fallback, least, most int) int {
	if !p.Has(name) {
		return fallback
	}
	n, err := strconv.Atoi(p.Get(name))
	if err != nil || n < least || n > most {
		p.fail("%s is %.40q, but must be a whole number from %d to %d.", name, p.Get(name), least, most)
	}
	return n
}

func (p *parameters) boolean(name string) bool {
	b, err := strconv.ParseBool(p.Get(name))
	if err != nil && p.Has(name) {
		p.fail("%s is %.40q, but must be true or false.", name, p.Get(name))
	}
	return b
}

// seconds returns a positive duration. A longer one than most is shortened.
func (p *parameters) seconds(name string, fallback, most time.Duration) time.Duration {
	if !p.Has(name) {
		return fallback
	}
	s, err := strconv.ParseFloat(p.Get(name), 64)
	if positive := s > 0; err != nil || !positive { // NaN is not positive.
		p.fail("%s is %.40q, but must be a positive number of seconds.", name, p.Get(name))
		return fallback
	}
	return time.Duration(min(s, most.Seconds()) * float64(time.Second))
}

func (p *parameters) timeout() time.Duration { return p.seconds("timeout", defaultTimeout, timeoutMax) }

// id returns an id of 16 bytes, or nil if the parameter is missing.
func (p *parameters) id(name string) []byte {
	if p.Get(name) == "" {
		return nil
	}
	id, err := hex.DecodeString(p.Get(name))
	if err != nil || len(id) != idBytes {
		p.fail("%s is %.80q, but an id has %d hexadecimal digits.", name, p.Get(name), 2*idBytes)
	}
	return id
}

// Filter keeps the rows whose column has a value, or those whose column does not have it.
type Filter struct {
	// Column is the name of the column.
	Column string
	// Value is compared without regard to case.
	Value string
	// Negated is set for the predicate "!=".
	Negated bool
}

// ParseFilter parses "column=value" or "column!=value".
func ParseFilter(s string) (Filter, error) {
	name, value, _ := strings.Cut(s, "=")
	name, negated := strings.CutSuffix(name, "!")
	if name == "" || value == "" {
		return Filter{}, fmt.Errorf("the filter %q is not of the form key=value or key!=value", s)
	}
	return Filter{strings.ToLower(name), value, negated}, nil
}

func (f Filter) keeps(r Row) bool {
	value := r[f.Column]
	return (value != nil && strings.EqualFold(fmt.Sprint(value), f.Value)) != f.Negated
}

// filters returns the filters on a resource, with their numbers and booleans in the form that fmt prints.
func (p *parameters) filters(resource *Resource) []Filter {
	keys, predicates, values := p.Values["filter_keys"], p.Values["filter_predicates"], p.Values["filter_values"]
	if len(keys) != len(predicates) || len(keys) != len(values) {
		p.fail("Each filter needs one each of filter_keys, filter_predicates and filter_values.")
		return nil
	}
	columns := slices.DeleteFunc(slices.Concat(resource.base, resource.detail),
		func(c column) bool { return c.kind == unfiltered })
	filters := make([]Filter, len(keys))
	for i, key := range keys {
		at := slices.IndexFunc(columns, func(c column) bool { return strings.EqualFold(c.name, key) })
		switch {
		case at < 0:
			p.fail("The %s cannot be filtered by %.40q, only by %s.", resource.Name, key,
				strings.Join((&Resource{base: columns}).Columns(false), ", "))
		case predicates[i] != "=" && predicates[i] != "!=":
			p.fail("A filter compares with = or !=, not with %.10q.", predicates[i])
		default:
			filters[i] = Filter{columns[at].name, p.canonical(columns[at], values[i]), predicates[i] == "!="}
		}
	}
	return filters
}

func (p *parameters) canonical(c column, value string) string {
	switch c.kind {
	case integer:
		n, err := strconv.ParseInt(value, 10, 64)
		if err != nil {
			p.fail("The filter on %s needs a whole number, not %.40q.", c.name, value)
		}
		return strconv.FormatInt(n, 10)
	case boolean:
		b, err := strconv.ParseBool(value)
		if err != nil {
			p.fail("The filter on %s needs true or false, not %.40q.", c.name, value)
		}
		return strconv.FormatBool(b)
	default:
		return value
	}
}

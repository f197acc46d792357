package option

import (
	"fmt"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// NodeName returns the name of a numeric option in a node's messages.
func (k *Option) NodeName() string { return strings.TrimSuffix(k.Field, "_ns") }

// Get returns the value of a numeric option, and whether it is set. A field that is not optional is set unless it is 0.
// o may be nil.
func (k *Option) Get(o *mobulav1.Options) (v int64, set bool) {
	if o == nil {
		return 0, false
	}
	switch field := k.At(o).(type) {
	case *int32:
		return int64(*field), *field != 0
	case *int64:
		return *field, *field != 0
	case **int32:
		return valueOf(*field)
	case **int64:
		return valueOf(*field)
	default:
		panic("invariant: the field of option " + k.Name + " is not an integer")
	}
}

func valueOf[T int32 | int64](p *T) (v int64, set bool) {
	if p == nil {
		return 0, false
	}
	return int64(*p), true
}

// Set sets a numeric option to a value that it allows.
func (k *Option) Set(o *mobulav1.Options, v int64) {
	switch field := k.At(o).(type) {
	case *int32:
		*field = int32(v)
	case *int64:
		*field = v
	case **int32:
		*field = new(int32(v))
	case **int64:
		*field = new(v)
	default:
		panic("invariant: the field of option " + k.Name + " is not an integer")
	}
}

// OutOfRange says which option has an invalid value. It returns "" if all numbers are within their ranges.
func OutOfRange(o *mobulav1.Options) string {
	for k := range Numbers {
		if v, set := k.Get(o); set && !k.Allows(v) {
			return k.NodeName() + " must be " + k.Range()
		}
	}
	return ""
}

// Misplaced returns the node's names for the numeric options that are set, but that do not apply to the target.
func Misplaced(o *mobulav1.Options, on Target) []string {
	var names []string
	for k := range Numbers {
		if _, set := k.Get(o); set && k.On&on == 0 {
			names = append(names, k.NodeName())
		}
	}
	return names
}

// Announce sets the flags which say that this node applies the options of the table. It returns w.
func Announce(w *mobulav1.Welcome) *mobulav1.Welcome {
	for k := range Numbers {
		if k.Flag != nil {
			*k.Flag(w) = true
		}
	}
	return w
}

// CheckApplied returns an error if the node that has sent w would ignore one of the options.
func CheckApplied(o *mobulav1.Options, w *mobulav1.Welcome) error {
	for k := range Numbers {
		if v, _ := k.Get(o); v != 0 && k.Flag != nil && (w == nil || !*k.Flag(w)) {
			return ignoredError(k.Name)
		}
	}
	if o.GetDurable() && !w.GetDurableCalls() {
		return ignoredError("durable")
	}
	if o.GetReplace() && !w.GetDurableCalls() {
		return ignoredError("replace")
	}
	return nil
}

func ignoredError(name string) error {
	return fmt.Errorf("the node has an earlier version, which would ignore the option %s: "+
		"upgrade the node, or remove the option", name)
}

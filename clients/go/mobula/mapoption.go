package mobula

import (
	"context"
	"errors"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/session"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Ordered sets whether Map and Pool.Map yield the results in the order of the inputs, or as the calls finish. By
// default, Pool.Map is ordered and Map is not. Pass the option to Map or to Pool.With. A call refuses it.
func Ordered(on bool) Option {
	return mapOption("Ordered", func(c *mapConfig) { c.ordered = on })
}

// CancelChains is for a function of Map or of a Pool that makes several calls for one input. Without the option,
// leaving the loop cancels only the call whose ref the function has returned. With it, leaving also cancels the other
// calls that were made with the function's context. That applies to the inputs that have not been yielded, and to a
// failed input at which the loop is left.
//
// A call keeps running if it was made with another context, or if a call for another input takes its ref. Actors are
// not stopped. Pass the option to Map or to Pool.With. A call refuses it.
func CancelChains() Option {
	return mapOption("CancelChains", func(c *mapConfig) { c.chains = new(core.CallChains) })
}

// mapConfig is the configuration of one loop over Map or Pool.Map.
type mapConfig struct {
	ordered bool
	chains  *core.CallChains // nil without CancelChains
	options []Option         // the options of the calls
	loss    *session.Loss    // of the attempt that runs the loop
}

// newMapConfig separates the options of a loop from those of its calls.
func newMapConfig(ctx context.Context, ordered bool, options []Option) mapConfig {
	c := mapConfig{ordered: ordered, loss: core.LossOf(ctx)}
	for _, o := range options {
		if o.Apply != nil {
			if own, ok := errors.AsType[*mapOptionError](o.Apply(new(mobulav1.Options))); ok {
				own.set(&c)
				continue
			}
		}
		c.options = append(c.options, o)
	}
	return c
}

// giveUp cancels a call that the loop has left, unless the attempt that runs the loop has lost.
func (c *mapConfig) giveUp(ref AnyRef) {
	if !c.loss.Happened() {
		_ = Cancel(ref) // It fails only if the call was never sent, or if the session has closed.
	} else if o, _ := ref.ref(); o != nil {
		o.IgnoreError()
	}
}

// giveUpChains is giveUp for the other calls of the unfinished chains.
func (c *mapConfig) giveUpChains() {
	if !c.loss.Happened() {
		c.chains.Cancel()
	}
}

// mapOption returns an option of a loop. Applying it to a call fails, and newMapConfig recognizes it by that error.
func mapOption(name string, set func(*mapConfig)) Option {
	return Option{Apply: func(*mobulav1.Options) error { return &mapOptionError{name: name, set: set} }}
}

// mapOptionError is the error of a call that gets an option of a loop.
type mapOptionError struct {
	name string
	set  func(*mapConfig)
}

// Error implements error.
func (e *mapOptionError) Error() string {
	return "option " + e.name + " does not apply to a single call: pass it to Map or to Pool.With"
}

// yieldResult calls yield with the result of an input, and then finishes the input's chain. If the input has failed
// and the loop is left, the chain stays unfinished, so that its remaining calls are cancelled.
func yieldResult(chain *core.CallChain, err error, yield func() bool) bool {
	if err == nil {
		chain.Finish()
	}
	if !yield() {
		return false
	}
	chain.Finish()
	return true
}

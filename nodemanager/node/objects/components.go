package objects

import (
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// Components are the components of this package.
type Components struct {
	Overflow *Overflow
	Storage  *Storage
	Answers  *AnswerPacer
	Table    *Table
}

// New creates the components. mayMakeRoom is called under the lock, and reports whether running work may still free
// memory in the store.
func New(k *kernel.Components, mayMakeRoom func() bool) *Components {
	c := new(Components)
	c.Overflow = &Overflow{Shared: k.Shared, jobs: k.Jobs, places: make(map[*ownership.Value]batchPlace)}
	c.Storage = &Storage{
		Shared: k.Shared, problems: k.Problems, overflow: c.Overflow,
		reads: make(map[id.Object][]func()), mayMakeRoom: mayMakeRoom,
	}
	c.Answers = &AnswerPacer{Shared: k.Shared, overflow: c.Overflow}
	c.Table = &Table{Shared: k.Shared, overflow: c.Overflow, storage: c.Storage, answers: c.Answers}
	c.Answers.send = c.Table.deliverNow
	return c
}

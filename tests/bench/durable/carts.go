package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

// Cart is one of many small actors that outlive their program.
//
//mobula:actor durable max_restarts=-1 max_task_retries=-1 lifetime=detached cpu=0
type Cart struct{ state []byte }

// NewCart returns a cart whose state has a size of at least eight bytes.
func NewCart(size int) *Cart { return &Cart{make([]byte, size)} }

// Add counts a call, and returns the count.
func (c *Cart) Add() uint64 {
	count := binary.BigEndian.Uint64(c.state) + 1
	binary.BigEndian.PutUint64(c.state, count)
	return count
}

// Checkpoint returns the state.
//
//mobula:local
func (c *Cart) Checkpoint(context.Context) ([]byte, error) { //nolint:unparam // The signature is fixed.
	return c.state, nil
}

// Restore continues from a checkpoint.
//
//mobula:local
func (c *Cart) Restore(_ context.Context, state []byte) error { //nolint:unparam // The signature is fixed.
	c.state = state
	return nil
}

// visitCarts finds or creates carts by their names, a hundred at a time, and calls each once. Its arguments are the
// directory of a node, the first and the end of the range of carts, the size of a state, and the count that each cart
// must return. It prints the seconds that this takes.
func visitCarts(ctx context.Context, args []string) error {
	var from, end, size int
	var want uint64
	if len(args) != 5 {
		return errors.New("the arguments are a directory, a range of carts, a size and a count")
	}
	if _, err := fmt.Sscan(fmt.Sprintln(args[1], args[2], args[3], args[4]), &from, &end, &size, &want); err != nil {
		return err
	}
	ctx, stop, err := mobula.Init(ctx, mobula.WithAddress(args[0]), mobula.WithNamespace("shop"))
	if err != nil {
		return err
	}
	defer stop()
	start := time.Now()
	for ; from < end; from += 100 {
		var counts []mobula.Ref[uint64]
		for n := from; n < min(from+100, end); n++ {
			cart := NewCartRemote(ctx, size, mobula.Name(strconv.Itoa(n)), mobula.GetIfExists())
			counts = append(counts, cart.AddRemote(ctx))
		}
		for _, ref := range counts {
			if count, err := ref.Get(ctx); err != nil || count != want {
				return errors.Join(fmt.Errorf("a cart has counted %d calls instead of %d", count, want), err)
			}
		}
	}
	_, err = fmt.Fprintln(os.Stdout, time.Since(start).Seconds())
	return err
}

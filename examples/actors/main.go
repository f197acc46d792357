// Actors is a small bank, in which accounts are actors and transfers are tasks. It shows actor state, handles as
// arguments, errors that keep their type across processes, cancellation, deadlines, and calls to a dead actor.
//
//	go run ./examples/actors
//
// Read account.go first, which has the actor and the tasks. This file calls them.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

//go:generate go run github.com/mobula-dev/mobula/codegen/cmd/mobula-gen .

func main() {
	if err := run(context.Background(), os.Stdout); err != nil {
		log.Fatal(err)
	}
}

// run opens two accounts, and runs each step of the example.
func run(ctx context.Context, out io.Writer) error {
	ctx, stop, err := mobula.Init(ctx)
	if err != nil {
		return err
	}
	defer stop()
	b := &bank{out: out, ann: NewAccountRemote(ctx, "Ann", 100), bob: NewAccountRemote(ctx, "Bob", 50)}
	for _, step := range []func(context.Context) error{
		b.transfers, b.concurrentTransfers, b.typedErrors, b.cancellation, b.deadActor,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return b.err
}

// bank has the accounts that all steps use.
type bank struct {
	out      io.Writer
	err      error // the first error from writing to out
	ann, bob AccountHandle
}

// printLine formats and prints a line.
func (b *bank) printLine(format string, args ...any) {
	if _, err := fmt.Fprintf(b.out, format+"\n", args...); err != nil && b.err == nil {
		b.err = err
	}
}

// transfers calls a task, which calls both actors, and then the actors themselves.
func (b *bank) transfers(ctx context.Context) error {
	if _, err := TransferRemote(ctx, b.ann, b.bob, 30).Get(ctx); err != nil {
		return err
	}
	ann, err := b.ann.BalanceRemote(ctx).Get(ctx)
	if err != nil {
		return err
	}
	bob, err := b.bob.BalanceRemote(ctx).Get(ctx)
	if err != nil {
		return err
	}
	b.printLine("30 went from Ann to Bob: Ann has %d, Bob has %d", ann, bob)
	return nil
}

// concurrentTransfers runs many transfers at the same time. The total of the balances does not change.
func (b *bank) concurrentTransfers(ctx context.Context) error {
	const pairs = 50
	var done []mobula.Ref[struct{}]
	for range pairs {
		done = append(done, TransferRemote(ctx, b.ann, b.bob, 1), TransferRemote(ctx, b.bob, b.ann, 1))
	}
	if _, _, err := mobula.Wait(ctx, done, len(done), 0); err != nil {
		return err
	}
	for _, ref := range done {
		if _, err := ref.Get(ctx); err != nil {
			return err
		}
	}
	total, err := TotalRemote(ctx, map[string]AccountHandle{"Ann": b.ann, "Bob": b.bob}).Get(ctx)
	if err != nil {
		return err
	}
	b.printLine("after %d more transfers there is %d", len(done), total)
	return nil
}

// typedErrors shows that an error keeps its type on the way from the actor through the task to this program.
func (b *bank) typedErrors(ctx context.Context) error {
	_, err := TransferRemote(ctx, b.ann, b.bob, 1000).Get(ctx)
	var notEnough *NotEnoughError
	if !errors.As(err, &notEnough) {
		return fmt.Errorf("a transfer of 1000: want a NotEnoughError, got %w", err)
	}
	b.printLine("refused: %s has %d and not %d", notEnough.Owner, notEnough.Balance, notEnough.Wanted)

	carl := NewAccountRemote(ctx, "Carl", 0)
	// Wait for Close. Calls are ordered only for one caller, and the transfer task is another caller.
	if _, err := carl.CloseRemote(ctx).Get(ctx); err != nil {
		return err
	}
	_, err = TransferRemote(ctx, b.ann, carl, 10).Get(ctx)
	if !errors.Is(err, ErrClosed) {
		return fmt.Errorf("a transfer to a closed account: want %w, got %w", ErrClosed, err)
	}
	b.printLine("refused: Carl's account is closed")
	return nil
}

// cancellation stops two tasks that would run forever: the first with Cancel, and the second with a deadline.
func (b *bank) cancellation(ctx context.Context) error {
	order := StandingOrderRemote(ctx, b.ann, b.bob, 1, time.Hour)
	if err := mobula.Cancel(order); err != nil {
		return err
	}
	_, err := order.Get(ctx)
	if !errors.Is(err, context.Canceled) {
		return fmt.Errorf("a cancelled standing order: want %w, got %w", context.Canceled, err)
	}
	b.printLine("a standing order was cancelled")

	deadlineCtx, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()
	order = StandingOrderRemote(deadlineCtx, b.ann, b.bob, 1, time.Hour) // the task inherits the deadline
	_, err = order.Get(ctx)                                              // this ctx has no deadline
	if !errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("a standing order with a deadline: want %w, got %w", context.DeadlineExceeded, err)
	}
	b.printLine("a standing order met its deadline")
	return nil
}

// deadActor kills an actor, and then calls it. The error says what happened, and whether the call may have run.
func (b *bank) deadActor(ctx context.Context) error {
	if err := mobula.Kill(b.bob); err != nil {
		return err
	}
	_, err := b.bob.DepositRemote(ctx, 1).Get(ctx)
	var e *mobula.Error
	if !errors.As(err, &e) || e.Kind != mobula.ActorDied {
		return fmt.Errorf("a call of a killed actor: want ActorDied, got %w", err)
	}
	b.printLine("Bob's account is gone: %v, and the deposit was %v", e.Kind, e.Execution)
	return nil
}

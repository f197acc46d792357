package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

// Account is an actor, which is one value that stays in one process. Its methods run one at a time, so it needs no
// lock. The calls of each caller run in the order of their submission.
//
//mobula:actor
type Account struct {
	owner   string
	balance int64
	closed  bool
}

// NewAccount opens an account. If it returns an error, every call of the actor fails.
func NewAccount(owner string, balance int64) (*Account, error) {
	if balance < 0 {
		return nil, fmt.Errorf("open an account for %s: the balance is %d", owner, balance)
	}
	return &Account{owner: owner, balance: balance}, nil
}

// Deposit adds an amount and returns the balance.
func (a *Account) Deposit(amount int64) (int64, error) {
	if a.closed {
		return a.balance, ErrClosed
	}
	a.balance += amount
	return a.balance, nil
}

// Withdraw subtracts an amount and returns the balance.
func (a *Account) Withdraw(amount int64) (int64, error) {
	switch {
	case a.closed:
		return a.balance, ErrClosed
	case a.balance < amount:
		return a.balance, &NotEnoughError{Owner: a.owner, Balance: a.balance, Wanted: amount}
	}
	a.balance -= amount
	return a.balance, nil
}

// Balance returns the balance.
func (a *Account) Balance() int64 { return a.balance }

// Close closes the account. A closed account keeps its balance, and refuses deposits and withdrawals.
func (a *Account) Close() { a.closed = true }

// ErrClosed is the error of a closed account. It is registered, so that errors.Is finds it in another process too.
var ErrClosed = errors.New("the account is closed")

var _ = mobula.RegisterSentinel("bank.ErrClosed", ErrClosed)

// NotEnoughError says that a withdrawal exceeds the balance. It is registered, so that errors.As finds it, with its
// fields, in another process too.
type NotEnoughError struct {
	Owner           string
	Balance, Wanted int64
}

// Error implements error.
func (e *NotEnoughError) Error() string {
	return fmt.Sprintf("%s has %d, and %d is wanted", e.Owner, e.Balance, e.Wanted)
}

var _ = mobula.RegisterError[*NotEnoughError]("bank.NotEnoughError")

// Transfer moves an amount between two accounts. It is a task that receives actor handles, which work in any process.
// The task releases its CPU while it waits for the actors. Retries are off, because an interrupted transfer must not
// run a second time.
//
//mobula:remote max_retries=0
func Transfer(ctx context.Context, from, to AccountHandle, amount int64) error {
	if _, err := from.WithdrawRemote(ctx, amount).Get(ctx); err != nil {
		return fmt.Errorf("transfer %d: %w", amount, err)
	}
	if _, err := to.DepositRemote(ctx, amount).Get(ctx); err != nil {
		_, refundErr := from.DepositRemote(ctx, amount).Get(ctx)
		return fmt.Errorf("transfer %d: %w", amount, errors.Join(err, refundErr))
	}
	return nil
}

// Total returns the sum of all balances. It shows that handles can be part of another value, such as a map.
//
//mobula:remote
func Total(ctx context.Context, accounts map[string]AccountHandle) (int64, error) {
	balances := make([]mobula.Ref[int64], 0, len(accounts))
	for _, account := range accounts {
		balances = append(balances, account.BalanceRemote(ctx)) // submits all calls before waiting for any result
	}
	var total int64
	for _, ref := range balances {
		balance, err := ref.Get(ctx)
		if err != nil {
			return 0, err
		}
		total += balance
	}
	return total, nil
}

// StandingOrder transfers an amount at regular intervals, until a transfer fails or ctx is done. The task's ctx is done
// when the caller's deadline passes or the task is cancelled.
//
//mobula:remote max_retries=0
func StandingOrder(ctx context.Context, from, to AccountHandle, amount int64, every time.Duration) error {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
		if err := Transfer(ctx, from, to, amount); err != nil { // a local call; TransferRemote would submit a task
			return err
		}
	}
}

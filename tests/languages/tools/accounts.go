package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

// Account is the same as the class in accounts.py.
//
//mobula:actor
type Account struct {
	faults  string
	balance int
}

// NewAccount returns an empty account.
func NewAccount(faults string) (*Account, error) {
	a := &Account{faults: faults}
	err := a.check("constructor")
	return a, err
}

func (a *Account) check(step string) error {
	if _, err := os.Stat(filepath.Join(a.faults, step)); err == nil {
		return errors.New("the " + step + " is broken")
	}
	return nil
}

// Deposit returns the new balance.
func (a *Account) Deposit(amount int) int {
	a.balance += amount
	return a.balance
}

// Pid returns the id of the process.
func (*Account) Pid() int { return os.Getpid() }

// Quit changes the balance, and ends the process as a library might.
func (a *Account) Quit(status int) {
	a.balance = -1
	os.Exit(status) //nolint:forbidigo // That is the fault under test.
}

// Leave ends the actor.
func (*Account) Leave(ctx context.Context) { mobula.ExitActor(ctx) }

// Checkpoint returns the balance.
//
//mobula:local
func (a *Account) Checkpoint(context.Context) ([]byte, error) { //nolint:unparam // The signature is fixed.
	return strconv.AppendInt(nil, int64(a.balance), 10), nil
}

// Restore sets the balance.
//
//mobula:local
func (a *Account) Restore(_ context.Context, state []byte) (err error) {
	a.balance, err = strconv.Atoi(string(state))
	return errors.Join(err, a.check("restore"))
}

package work

import (
	"context"
	"errors"
	"os"
	"strconv"
)

// Ledger is an actor that goes on where it was when its process has died.
//
//mobula:actor max_restarts=-1
type Ledger struct{ sum int }

// Add returns the new sum.
func (l *Ledger) Add(n int) int {
	l.sum += n
	return l.sum
}

// AddAndFailOnce is Add, but creates the file marker and fails afterwards if that file does not exist.
func (l *Ledger) AddAndFailOnce(n int, marker string, panics bool) (int, error) {
	l.sum += n
	if _, err := os.Stat(marker); err == nil {
		return l.sum, nil
	}
	err := errors.Join(errors.New("the receipt could not be sent"), os.WriteFile(marker, nil, 0o600))
	if panics {
		panic(err)
	}
	return 0, err
}

// Die ends the process.
func (l *Ledger) Die() { os.Exit(1) } //nolint:forbidigo // as a crash does

// Checkpoint returns what the next process needs.
//
//mobula:local
func (l *Ledger) Checkpoint(context.Context) ([]byte, error) {
	return strconv.AppendInt(nil, int64(l.sum), 10), nil
}

// Restore takes what Checkpoint has returned.
//
//mobula:local
func (l *Ledger) Restore(_ context.Context, state []byte) (err error) {
	l.sum, err = strconv.Atoi(string(state))
	return err
}

package work

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/internal/descriptor"
)

// Solo is an actor that may have only one incarnation at a time. Its process holds the lock of a file while it runs.
//
//mobula:actor isolation=process
type Solo struct {
	turn Turn
	lock *os.File
}

// Turn identifies a call of a Solo by its incarnation and its number in that incarnation.
type Turn struct {
	Incarnation, Call int
}

// SoloTwice is the suffix of the file that a Solo creates if two incarnations run at the same time.
const SoloTwice = ".twice"

// NewSolo takes the lock and adds a line about this incarnation to the file. If another incarnation holds the lock, it
// records that in a second file.
func NewSolo(ctx context.Context, path string) (*Solo, error) {
	info, _ := mobula.Task(ctx)
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	line := fmt.Sprintf("%d %d\n", info.Incarnation, os.Getpid())
	if err := descriptor.Flock(f, syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return nil, errors.Join(err, os.WriteFile(path+SoloTwice, []byte(line), 0o600), f.Close())
	}
	if _, err := f.WriteString(line); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &Solo{turn: Turn{Incarnation: info.Incarnation}, lock: f}, nil
}

// Next counts the calls of this incarnation.
func (s *Solo) Next() Turn {
	s.turn.Call++
	return s.turn
}

// Pattern returns a Pattern.
func (s *Solo) Pattern(n int, seed uint64) []byte { return Pattern(n, seed) }

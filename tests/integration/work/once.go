package work

import (
	"errors"
	"fmt"
	"os"
	"time"
)

// Behaviours of Note.
const (
	NoteCrashes = "crashes"
	NoteIsStuck = "is stuck"
)

// Note appends its number to a file. It then exits the process, ignores its context for a long time, or returns the
// number.
//
//mobula:remote isolation=process
func Note(path string, number int, behaviour string) (int, error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return 0, err
	}
	_, err = fmt.Fprintln(f, number)
	err = errors.Join(err, f.Close())
	switch behaviour {
	case NoteCrashes:
		os.Exit(1) //nolint:forbidigo // The crash is its purpose.
	case NoteIsStuck:
		time.Sleep(10 * time.Minute)
	}
	return number, err
}

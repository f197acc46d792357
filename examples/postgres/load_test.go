package main

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

// fake is a store that keeps the lines of one file, or fails.
type fake struct {
	lines []string
	err   error
}

func (f *fake) replace(_ context.Context, _ string, lines []string) error {
	f.lines = lines
	return f.err
}

func TestLoadSplitsAFileIntoLines(t *testing.T) {
	t.Parallel()
	s := new(fake)
	loaded, err := Load(withStore(t.Context(), s), File{Path: "a.txt", Content: []byte("one\r\n\nthree")})
	if err != nil || loaded.Lines != 3 || !slices.Equal(s.lines, []string{"one", "", "three"}) {
		t.Errorf("it stores %q, and returns %+v, %v", s.lines, loaded, err)
	}
}

func TestBadDataIsNotRetried(t *testing.T) {
	t.Parallel()
	for cause, retried := range map[error]bool{io.ErrUnexpectedEOF: true, &pgconn.PgError{Code: "22021"}: false} {
		_, err := Load(withStore(t.Context(), &fake{err: cause}), File{})
		if !errors.Is(err, cause) || errors.Is(err, ErrUnavailable) != retried {
			t.Errorf("after %v, Load returns %v", cause, err)
		}
	}
}

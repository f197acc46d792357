package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

//go:generate go tool mobula-gen ./...

// Config configures the workers.
type Config struct {
	// Database is the connection string.
	Database string
	// LogLevel is the lowest level that workers log.
	LogLevel slog.Level
}

// Setup gives a worker its logger and its pool of connections.
//
//mobula:setup
func Setup(ctx context.Context, c Config) (context.Context, func() error, error) {
	slog.SetDefault(
		slog.New(mobula.LogHandler(slog.NewJSONHandler(os.Stderr, &slog.HandlerOptions{Level: c.LogLevel}))),
	)
	pool, err := pgxpool.New(ctx, c.Database)
	if err != nil {
		return nil, nil, err
	}
	return withStore(ctx, database{pool}), func() error { pool.Close(); return nil }, nil
}

// File is a text file. It is sent with its content, so the nodes need no shared disk.
type File struct {
	Path    string
	Content []byte
}

// Loaded says how many lines a task has loaded, and where it ran.
type Loaded struct {
	Lines int
	Node  string
}

// ErrUnavailable means that the database has not answered, so another attempt may succeed.
var ErrUnavailable = errors.New("the database is unavailable")

var _ = mobula.RegisterSentinel("postgres.ErrUnavailable", ErrUnavailable)

// Load replaces the rows of a file with its lines. It may therefore run more than once.
//
//mobula:remote retry_errors=postgres.ErrUnavailable max_retries=8 retry_delay=200ms retry_delay_max=10s
func Load(ctx context.Context, f File) (Loaded, error) {
	var lines []string
	for line := range strings.Lines(string(f.Content)) {
		lines = append(lines, strings.TrimRight(line, "\r\n"))
	}
	if err := storeOf(ctx).replace(ctx, f.Path, lines); err != nil {
		if !isBadData(err) {
			slog.WarnContext(ctx, "the file was not loaded", "path", f.Path, "error", err)
			err = fmt.Errorf("%w: %w", ErrUnavailable, err)
		}
		return Loaded{}, err
	}
	slog.InfoContext(ctx, "loaded", "path", f.Path, "lines", len(lines))
	task, _ := mobula.Task(ctx)
	return Loaded{Lines: len(lines), Node: task.NodeID}, nil
}

// isBadData reports whether PostgreSQL has refused a file's content, as it does for a file that is not text.
func isBadData(err error) bool {
	const dataException = "22"
	e, ok := errors.AsType[*pgconn.PgError](err)
	return ok && strings.HasPrefix(e.Code, dataException)
}

// store is what Load needs of the database. The unit test has a fake.
type store interface {
	replace(ctx context.Context, path string, lines []string) error
}

type storeKey struct{}

func withStore(ctx context.Context, s store) context.Context {
	return context.WithValue(ctx, storeKey{}, s)
}

func storeOf(ctx context.Context) store { return ctx.Value(storeKey{}).(store) }

const createTable = `CREATE TABLE IF NOT EXISTS lines (path text, number integer, text text NOT NULL, PRIMARY KEY (path, number))`

// database is the store in PostgreSQL.
type database struct{ pool *pgxpool.Pool }

func (d database) replace(ctx context.Context, path string, lines []string) error {
	return pgx.BeginFunc(ctx, d.pool, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, `DELETE FROM lines WHERE path = $1`, path); err != nil {
			return err
		}
		rows := pgx.CopyFromSlice(len(lines), func(i int) ([]any, error) { return []any{path, i + 1, lines[i]}, nil })
		_, err := tx.CopyFrom(ctx, pgx.Identifier{"lines"}, []string{"path", "number", "text"}, rows)
		return err
	})
}

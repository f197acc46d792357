// Postgres loads the lines of all files below a directory into PostgreSQL, with a task for each file.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"log"
	"log/slog"
	"os"
	"os/signal"

	"github.com/jackc/pgx/v5"
	"github.com/schollz/progressbar/v3"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/clients/go/mobula/cluster"
)

// inFlight limits the unfinished tasks, and with them the files that are in memory.
const inFlight = 32

func main() {
	var c Config
	flag.StringVar(&c.Database, "database", os.Getenv("DATABASE_URL"), "the connection string (default: $DATABASE_URL)")
	flag.TextVar(&c.LogLevel, "log", slog.LevelWarn, "the lowest `level` that workers log")
	if flag.Parse(); flag.NArg() != 1 {
		log.Fatal("usage: postgres [flags] DIRECTORY")
	}
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt)
	s, err := run(ctx, c, os.DirFS(flag.Arg(0)), os.Stderr)
	cancel()
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("loaded %d lines of %d files on %d nodes, and skipped %d files that are not text\n", s.lines, s.files,
		len(s.nodes), s.skipped)
}

// summary counts what was loaded.
type summary struct {
	files, lines, skipped int
	nodes                 map[string]bool
}

// run creates the table, and loads the files on the cluster in MOBULA_ADDRESS, or else on two nodes that it starts.
func run(ctx context.Context, c Config, dir fs.FS, output io.Writer) (summary, error) {
	conn, err := pgx.Connect(ctx, c.Database)
	if err != nil {
		return summary{}, err
	}
	_, err = conn.Exec(ctx, createTable)
	if err := errors.Join(err, conn.Close(ctx)); err != nil {
		return summary{}, fmt.Errorf("create the table: %w", err)
	}
	address := os.Getenv("MOBULA_ADDRESS")
	if address == "" {
		nodes, err := cluster.Start(ctx, cluster.Node{CPUs: 2}, cluster.Node{CPUs: 2})
		if err != nil {
			return summary{}, err
		}
		defer nodes.Close()
		address = nodes.Address()
	}
	ctx, stop, err := mobula.Init(ctx, mobula.WithAddress(address), mobula.WithOutput(output), WithSetup(c))
	if err != nil {
		return summary{}, err
	}
	defer stop()
	return loadAll(ctx, dir, output)
}

// loadAll runs a task for each file, and draws a progress bar.
func loadAll(ctx context.Context, dir fs.FS, output io.Writer) (summary, error) {
	s := summary{nodes: map[string]bool{}}
	var paths []string
	err := fs.WalkDir(dir, ".", func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			paths = append(paths, path)
		}
		return err
	})
	if err != nil || len(paths) == 0 {
		return s, err
	}
	var readErr error
	files := func(yield func(File) bool) {
		for _, path := range paths {
			f := File{Path: path}
			if f.Content, readErr = fs.ReadFile(dir, path); readErr != nil || !yield(f) {
				return
			}
		}
	}
	nodes, err := mobula.ListNodes(ctx)
	if err != nil {
		return s, err
	}
	turn := 0
	load := func(ctx context.Context, f File, _ ...mobula.Option) mobula.Ref[Loaded] {
		turn++ // The nodes take turns. Without an option, short tasks would stay on the driver's node.
		return LoadRemote(ctx, f, mobula.PreferNode(nodes[turn%len(nodes)].ID))
	}
	bar := progressbar.NewOptions(len(paths), progressbar.OptionSetWriter(output), progressbar.OptionShowCount(),
		progressbar.OptionClearOnFinish())
	for r := range mobula.Map(ctx, files, inFlight, load) {
		switch {
		case isBadData(r.Err): // The error of pgx keeps its type.
			s.skipped++
		case r.Err != nil:
			return s, fmt.Errorf("load %s: %w", r.Input.Path, r.Err)
		default:
			s.files, s.lines, s.nodes[r.Value.Node] = s.files+1, s.lines+r.Value.Lines, true
		}
		_ = bar.Add(1) // A bar that cannot be drawn is no reason to stop.
	}
	return s, readErr
}

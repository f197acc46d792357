// Journal appends entries to durable actors. ../README.md describes it.
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
	"slices"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

// Journal is a list of entries.
//
//mobula:actor durable max_restarts=-1 max_task_retries=-1 lifetime=detached
type Journal struct{ entries []string }

// NewJournal returns an empty journal.
func NewJournal() *Journal { return new(Journal) }

// Add appends an entry, and returns all entries.
func (j *Journal) Add(entry string) []string {
	j.entries = append(j.entries, entry)
	return slices.Clone(j.entries)
}

// Checkpoint returns the state.
//
//mobula:local
func (j *Journal) Checkpoint(context.Context) ([]byte, error) { return json.Marshal(j.entries) }

// Restore continues from a checkpoint.
//
//mobula:local
func (j *Journal) Restore(_ context.Context, state []byte) error {
	return json.Unmarshal(state, &j.entries)
}

func main() {
	if err := run(context.Background(), os.Args[1] == "deploy"); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, deploy bool) error {
	var entries map[string]string
	if err := json.NewDecoder(os.Stdin).Decode(&entries); err != nil {
		return err
	}
	ctx, stop, err := mobula.Init(ctx, mobula.WithAddress(os.Getenv("MOBULA_ADDRESS")), mobula.WithNamespace("kept"))
	if err != nil {
		return err
	}
	defer stop()
	all := make(map[string][]string)
	for name, entry := range entries {
		var journal JournalHandle
		if deploy {
			journal = NewJournalRemote(ctx, mobula.Name(name), mobula.Replace(), mobula.Resource("member", 0.01))
		} else if journal, err = GetJournal(ctx, name); err != nil {
			return err
		}
		if all[name], err = journal.AddRemote(ctx, entry).Get(ctx); err != nil {
			return err
		}
	}
	return json.NewEncoder(os.Stdout).Encode(all)
}

package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/services/profiles"
)

// pprofKinds are the values of --pprof.
var pprofKinds = map[string]mobulav1.PprofKind{
	"cpu": mobulav1.PprofKind_PPROF_KIND_CPU, "heap": mobulav1.PprofKind_PPROF_KIND_HEAP,
}

func (o *stackOptions) checkPprof() error {
	switch _, known := pprofKinds[o.pprof]; {
	case o.pprof == "" && o.output == "":
		return nil
	case o.pprof == "":
		return errors.New("--output needs --pprof")
	case !known:
		return fmt.Errorf("--pprof %q: want cpu or heap", o.pprof)
	case o.output == "" || o.folded || o.json:
		return errors.New("--pprof needs --output, and excludes --folded and --json")
	case (o.pprof == "cpu") != (o.duration != 0):
		return errors.New("--pprof cpu needs --duration, and --pprof heap excludes it")
	}
	return nil
}

// writePprof merges the workers' profiles into the output file.
func (o *stackOptions) writePprof(cmd *cobra.Command, r *mobulav1.SampleStacksResponse) error {
	if _, err := reportCoverage(cmd, "workers", r.GetCoverage()); err != nil {
		return err
	}
	file, leftOut, err := profiles.Merge(r.GetWorkers(), o.duration)
	var notes strings.Builder
	for _, why := range leftOut {
		fmt.Fprintf(&notes, "mobula: %s\n", clean(why))
	}
	if r.GetTruncated() {
		notes.WriteString("some workers are left out; name a job or a node to include them\n")
	}
	if _, notesErr := io.WriteString(cmd.ErrOrStderr(), notes.String()); err != nil || notesErr != nil {
		return errors.Join(err, notesErr)
	}
	if err := os.WriteFile(o.output, file, 0o600); err != nil {
		return err
	}
	all := len(r.GetWorkers())
	_, err = fmt.Fprintf(cmd.OutOrStdout(),
		"Merged the profiles of %d of %d workers. To read them, run: go tool pprof %s\n",
		all-len(leftOut), all, o.output)
	return err
}

package doctor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"time"
)

// Config says how the node would be started.
type Config struct {
	// Dir is the node's directory, and DataDir is as in agent.Config. They need not exist.
	Dir, DataDir string
	// Ports are the ports to try.
	Ports []Port
}

// Gather returns the facts of this machine. What cannot be read is a fact too.
func Gather(ctx context.Context, cfg Config) *Facts {
	f := &Facts{OS: runtime.GOOS, Python: askPython(ctx, os.Getenv("MOBULA_PYTHON"))}
	gatherSystem(ctx, cfg, f)
	return f
}

// pythonTimeout allows for an interpreter on a slow network file system.
const pythonTimeout = time.Minute

// pythonProgram prints the fields of a Python as its last line. Old versions of Python can run it. It leaves the
// working directory off the module path, because a clone of the repository there has the package's name.
const pythonProgram = `
import sys
sys.path = [entry for entry in sys.path if entry]
import json
facts = {"Path": sys.executable, "Major": sys.version_info[0], "Minor": sys.version_info[1]}
try:
    import mobula, cloudpickle, google.protobuf
    facts["Package"] = mobula.__version__
except Exception as error:
    facts["ImportError"] = "%s: %s" % (type(error).__name__, error)
print("\n" + json.dumps(facts))
`

// askPython runs the interpreter that a node would choose. chosen is the value of MOBULA_PYTHON.
func askPython(ctx context.Context, chosen string) Python {
	p := Python{Command: cmp.Or(chosen, "python3"), Chosen: chosen != ""}
	ctx, cancel := context.WithTimeout(ctx, pythonTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, p.Command, "-B", "-c", pythonProgram)
	cmd.WaitDelay = time.Second
	out, err := cmd.Output()
	failed, hasRun := errors.AsType[*exec.ExitError](err)
	switch {
	case ctx.Err() != nil:
		p.Err = fmt.Errorf("no answer within %v", pythonTimeout)
	case hasRun && lastLine(failed.Stderr) != "":
		p.Err = fmt.Errorf("%w: %.200s", err, lastLine(failed.Stderr))
	case errors.Is(err, exec.ErrNotFound):
		p.Err = errors.New("it is not on PATH")
	case err != nil:
		p.Err = err
	case json.Unmarshal([]byte(lastLine(out)), &p) != nil || p.Major == 0:
		p.Err = errors.New("it does not answer like Python")
	}
	return p
}

func lastLine(output []byte) string {
	text := strings.TrimSpace(string(output))
	return text[strings.LastIndexByte(text, '\n')+1:]
}

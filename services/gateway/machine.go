package gateway

import (
	"cmp"
	"context"
	"crypto/sha256"
	"debug/elf"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/internal/interpreter"
	"github.com/mobula-dev/mobula/internal/platform"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/internal/workdir"
	"github.com/mobula-dev/mobula/services/gateway/internal/link"
)

// machine opens sessions at the node. It replaces what a Hello says about the driver's machine by what is true on the
// node's.
type machine struct {
	nodeDir, workDir string
	pythons          *pythons
}

func newMachine(host httproute.Host, workDir string) *machine {
	return &machine{nodeDir: host.Dir, workDir: workDir, pythons: &pythons{startTool: host.StartTool}}
}

func (m *machine) snapshotPath(name string) string { return filepath.Join(m.nodeDir, "runtime", name) }

// open connects to the node, and queues the Hello of a remote driver. A *link.ClosedError is a refusal of that Hello.
func (m *machine) open(ctx context.Context, remote *mobulav1.Hello) (*wire.Conn, error) {
	hello, err := m.localHello(ctx, remote)
	if err != nil {
		return nil, err
	}
	var program *os.File
	if hello.GetHasExecutable() {
		if program, err = m.openProgram(remote.GetExecutableHash()); err != nil {
			return nil, err
		}
	}
	socket, err := wire.Dial(ctx, filepath.Join(m.nodeDir, "node.sock"))
	if err != nil {
		_ = program.Close() // It may be nil, and was only read.
		return nil, err
	}
	node := wire.NewConn(socket, 0)
	if program != nil {
		err = node.SendFile(mobulav1.FrameKind_FRAME_KIND_HELLO, hello, program)
	} else {
		err = node.Send(mobulav1.FrameKind_FRAME_KIND_HELLO, hello)
	}
	if err != nil {
		return nil, errors.Join(err, node.Close())
	}
	return node, nil
}

// localHello lists the fields that it copies, so that a remote client can take no other role than that of a driver.
func (m *machine) localHello(ctx context.Context, remote *mobulav1.Hello) (*mobulav1.Hello, error) {
	h := &mobulav1.Hello{
		Role:                mobulav1.Role_ROLE_DRIVER,
		ReadsFiles:          true,
		WorkerEnv:           make(map[string]string),
		Priority:            remote.GetPriority(),
		SpeculativeAttempts: remote.GetSpeculativeAttempts(),
		ProtocolVersion:     remote.GetProtocolVersion(),
		Build:               remote.GetBuild(),
		Language:            remote.GetLanguage(),
		LanguageVersion:     remote.GetLanguageVersion(),
		Program:             remote.GetProgram(),
		Namespace:           remote.GetNamespace(),
		Functions:           remote.GetFunctions(),
		HasExecutable:       remote.GetHasExecutable(),
		ResultCreditBytes:   remote.GetResultCreditBytes(),
		WorkerArgs:          remote.GetWorkerArgs(),
		WantsLogs:           remote.GetWantsLogs(),
		Unpins:              remote.GetUnpins(),
		Reconnects:          remote.GetReconnects(),
		MayMove:             remote.GetMayMove(),
		Previous:            remote.GetPrevious(),
	}
	maps.Copy(h.WorkerEnv, remote.GetWorkerEnv())
	token, err := os.ReadFile(filepath.Join(m.nodeDir, "token"))
	if err == nil {
		h.Secret, err = hex.DecodeString(strings.TrimSpace(string(token)))
	}
	if err != nil {
		return nil, fmt.Errorf("read the node's token: %w", err)
	}
	var env struct {
		WorkingDir   string `json:"working_dir"`
		PyExecutable string `json:"py_executable"`
		Conda        any    `json:"conda"`
		UVProject    any    `json:"_uv_project"`
	}
	_ = json.Unmarshal([]byte(h.GetWorkerEnv()[link.EnvRuntime]), &env) // The node refuses a malformed environment.
	for _, dir := range []string{m.workDir, strings.TrimPrefix(env.WorkingDir, "file://")} {
		if workdir.Usable(dir) && filepath.IsAbs(dir) {
			h.WorkingDir = dir
		}
	}
	switch h.GetLanguage() {
	case mobulav1.Language_LANGUAGE_PYTHON:
		return h, m.usePython(ctx, h, env.PyExecutable == "" && env.Conda == nil && env.UVProject == nil)
	case mobulav1.Language_LANGUAGE_TYPESCRIPT:
		if len(h.GetWorkerArgs()) > 0 {
			h.WorkerArgs = slices.Concat(interpreters(h, "MOBULA_NODE", "node"), h.GetWorkerArgs()[1:])
		}
		inherit(h, "NODE_PATH", "NODE_OPTIONS", "NODE_ENV", "NODE_EXTRA_CA_CERTS")
		return h, nil
	default:
		return h, nil
	}
}

// usePython gives a Python job the first of the node's interpreters that can run it. Functions travel as bytecode, so
// the minor version must be the driver's, unless the job has named an interpreter of its own.
func (m *machine) usePython(ctx context.Context, h *mobulav1.Hello, sameVersion bool) error {
	inherit(h, "PYTHON", "VIRTUAL_ENV")
	wanted := interpreter.Minor(h.GetLanguageVersion())
	var problems []string
	for _, path := range interpreters(h, "MOBULA_PYTHON", interpreter.Own(wanted)...) {
		version, err := m.pythons.version(ctx, path, h.GetWorkerEnv()["PYTHONPATH"])
		switch {
		case err != nil:
			problems = append(problems, fmt.Sprintf("%s %v", path, err))
		case sameVersion && wanted != "" && version != wanted:
			problems = append(problems, fmt.Sprintf("%s is Python %s", path, version))
		default:
			h.WorkerArgs = []string{path}
			return nil
		}
	}
	return link.Closed(mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT,
		"use the same minor version of Python on both machines; "+
			"MOBULA_PYTHON in the node's environment names its interpreter",
		"the driver runs Python %.20s, and the node has no such interpreter with the package mobula: %s", wanted,
		strings.Join(problems, "; "))
}

// interpreters returns the program that a variable names in the job's environment or in the node's, or else the usual
// programs.
func interpreters(h *mobulav1.Hello, variable string, usual ...string) []string {
	names := slices.Clone(usual)
	if name := cmp.Or(h.GetWorkerEnv()[variable], os.Getenv(variable)); name != "" {
		names = []string{name}
	}
	for i, name := range names {
		if path, err := exec.LookPath(name); err == nil { // Otherwise, starting the program reports the error.
			names[i] = path
		}
	}
	return names
}

// inherit gives a job's workers the node's variables whose names have one of the prefixes, unless the job has set them.
func inherit(h *mobulav1.Hello, prefixes ...string) {
	for _, kv := range os.Environ() {
		name, value, _ := strings.Cut(kv, "=")
		if _, set := h.GetWorkerEnv()[name]; !set &&
			slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(name, p) }) {
			h.WorkerEnv[name] = value
		}
	}
}

// openProgram opens the executable that the relay has sent as a snapshot.
func (m *machine) openProgram(hash []byte) (*os.File, error) {
	if len(hash) != sha256.Size {
		return nil, errors.New("the driver has not sent the hash of its executable")
	}
	f, err := os.Open(filepath.Join(m.snapshotPath(hex.EncodeToString(hash[:16])), link.ProgramFile))
	if err != nil {
		return nil, err
	}
	var magic [len(platform.MachO)]byte
	if _, err := f.ReadAt(magic[:], 0); err == nil && runtime.GOOS == "darwin" && string(magic[:]) == platform.MachO {
		return f, nil
	}
	wanted, known := map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64}[runtime.GOARCH]
	if program, err := elf.NewFile(f); err != nil || runtime.GOOS != "linux" || known && program.Machine != wanted {
		_ = f.Close() // It was only read.
		return nil, link.Closed(mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT,
			fmt.Sprintf("build it with GOOS=%s GOARCH=%s", runtime.GOOS, runtime.GOARCH),
			"the executable of the job's workers is not a program for the node's system, %s/%s",
			runtime.GOOS, runtime.GOARCH)
	}
	return f, nil
}

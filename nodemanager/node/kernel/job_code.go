package kernel

import (
	"os"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/system/artifact"
)

// JobCode describes the program of a job.
type JobCode struct {
	Executable *os.File          // Go workers are started from this file
	Absent     *AbsentProgram    // set until this node copies the executable
	Path       string            // the path of the executable, on systems that cannot pass a descriptor
	Digest     func() []byte     // the hash by which other nodes know the executable; computed on first use
	Digests    map[string]string // the results of codedigest.Program; see execution.needDigest
	Functions  map[string]uint64 // the fingerprints of the functions that the driver's stubs call, by name
	schemas    keptSchemas
	Shipped    ShippedCode
}

// AbsentProgram is the program of a job, before this node has copied it.
type AbsentProgram struct{ Hash []byte }

// ShippedCode is a job's part in the shipping of code. All paths that are keys are those of the driver's node.
type ShippedCode struct {
	Hashes map[string]func() (string, error) // on the driver's node: computes the hash of a path once
	// On the driver's node: the paths of the programs that peers may download.
	Offered     map[artifact.ProgramKey]string
	Programs    map[string]*os.File // on other nodes: the downloaded programs
	Directories map[string]string   // on other nodes: the copies of directories
}

func newShippedCode() ShippedCode {
	return ShippedCode{
		Hashes: make(map[string]func() (string, error)), Offered: make(map[artifact.ProgramKey]string),
		Programs: make(map[string]*os.File), Directories: make(map[string]string),
	}
}

// HasProgram reports whether a job, which may be nil, can start Go workers on this node.
func (j *Job) HasProgram() bool { return j != nil && (j.Code.Executable != nil || j.Code.Path != "") }

// useRemoteProgram gives a new job the executable of a driver on another node, if that driver has one.
func (j *Job) useRemoteProgram(executable *os.File) {
	j.Code.Executable, j.Workers.Away = executable, true
}

// ReceiveProgram takes over a copy of the job's program, which may be nil.
func (j *Job) ReceiveProgram(executable *os.File) {
	if executable != nil && j.Code.Absent != nil && !j.Ended() {
		j.Code.Executable, j.Code.Absent = executable, nil
	} else {
		_ = executable.Close() // The file is read-only, and may be nil.
	}
}

// registerFunctions records the fingerprints of the functions that the driver's stubs call.
func (j *Job) registerFunctions(h *mobulav1.Hello) {
	for _, f := range h.GetFunctions() {
		j.Code.Functions[f.GetName()] = f.GetFingerprint()
	}
}

// noteSchema counts a schema that this node records for the job.
func (j *Job) noteSchema(r *mobulav1.FunctionRecord) {
	kept := &j.Code.schemas
	kept.names, kept.bytes = append(kept.names, r.GetName()), kept.bytes+r.SizeVT()
}

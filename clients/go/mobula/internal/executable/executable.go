// Package executable provides the executable of a remote driver's workers. Workers are the driver's own program, but
// the nodes may have another operating system or processor than the driver's machine.
package executable

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"runtime"

	"github.com/mobula-dev/mobula/internal/platform"
)

// System is an operating system and a processor, named as GOOS and GOARCH name them.
type System struct{ OS, Arch string }

// String returns the system as "linux/amd64".
func (s System) String() string { return s.OS + "/" + s.Arch }

// Config says which executable is wanted.
type Config struct {
	// System is that of the nodes.
	System System
	// Given is the path of an executable that the user has built for the nodes. If it is empty, Provide uses or builds
	// this program.
	Given string
	// Dir is the directory into which Provide builds. The caller removes it.
	Dir string
	// Building is called before a build, with the directory of the source.
	Building func(source string)
}

// Provide returns the path of an executable for the nodes.
func Provide(ctx context.Context, c Config) (string, error) {
	switch {
	case c.Given != "":
		return c.Given, check(c.Given, c.System)
	case c.System == System{runtime.GOOS, runtime.GOARCH}:
		return platform.Executable(), nil
	}
	p, err := thisProgram()
	if err != nil {
		return "", err
	}
	return p.build(ctx, c)
}

// machines has the field e_machine of ELF files for each GOARCH that nodes run on.
var machines = map[string]uint16{"amd64": 62, "arm64": 183}

// check returns an error if a file is not an executable for a system. It reads the header itself, because debug/elf
// adds a megabyte to a program.
func check(path string, system System) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // It is only read.
	var header [20]byte
	_, err = io.ReadFull(f, header[:])
	if system.OS == "darwin" {
		if string(header[:4]) != platform.MachO {
			return fmt.Errorf("%s is not an executable for macOS", path)
		}
		return nil
	}
	if err != nil || string(header[:4]) != "\x7fELF" {
		return fmt.Errorf("%s is not an executable for Linux", path)
	}
	if want, known := machines[system.Arch]; known && binary.LittleEndian.Uint16(header[18:]) != want {
		return fmt.Errorf("%s was built for another processor than %s", path, system.Arch)
	}
	return nil
}

//go:build !linux || portable || race

package wire

import "errors"

// hasRawSyscalls is also false under the race detector, which relies on the ordinary system calls to report the memory
// that they access.
const hasRawSyscalls = false

func rawWrite(uintptr, []byte) (int, error) { return 0, errors.ErrUnsupported }

func rawReceive(uintptr, []byte, []byte) (n, oobn int, err error) { return 0, 0, errors.ErrUnsupported }

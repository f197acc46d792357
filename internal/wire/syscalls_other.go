//go:build !linux || portable || race

package wire

import "errors"

// hasRawSyscalls is false under the race detector too, which learns from the ordinary system calls what they access.
const hasRawSyscalls = false

func rawWrite(uintptr, []byte) (int, error) { return 0, errors.ErrUnsupported }

func rawReceive(uintptr, []byte, []byte) (n, oobn int, err error) { return 0, 0, errors.ErrUnsupported }

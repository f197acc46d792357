//go:build !linux || portable

package segment

import "unsafe"

func reserve(uint64) (unsafe.Pointer, error) { return nil, ErrNotLent }

func (l *lender) lend(*mapping, Block) ([]byte, error) { return nil, ErrNotLent }

func (l *lender) takeBack(*mapping, uint64, []byte) error { return nil }

func (mp *mapping) closeStaging() error { return nil }

//go:build !linux

package busypoll

func yieldCore() {}

package artifact

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

// programTimeout bounds the download of a program, which may have 2 GiB. Package transfer fails a download that makes
// no progress much earlier.
const programTimeout = 10 * time.Minute // limits.md: programFetch

// FetchProgram returns the program of the job that h describes. If the program is not cached, it downloads it from the
// driver's node and caches it, so later jobs that run the same program need no download. The caller closes the file.
func (c *Cache) FetchProgram(ctx context.Context, from Peer, h *mobulav1.Hello) (*os.File, error) {
	key := transfer.Key{Kind: transfer.KindExecutable}
	copy(key.ID[:], h.GetJobId())
	return c.fetchProgram(ctx, from, key, h.GetExecutableHash())
}

// ProgramKey tells the programs of one job apart. It follows the job's id in the key of a transfer, and is zero for the
// driver's own program.
type ProgramKey [4]byte

// KeyOfProgram returns the key of a program other than the driver's, from the program's hash.
func KeyOfProgram(hash []byte) ProgramKey { return ProgramKey{hash[0] | 1, hash[1], hash[2], hash[3]} }

// FetchProgramByHash is FetchProgram for a program that the driver's node has offered. hash is its SHA-256 hash in
// hexadecimal.
func (c *Cache) FetchProgramByHash(ctx context.Context, from Peer, job id.Job, hash string) (*os.File, error) {
	digest, err := hex.DecodeString(hash)
	if err != nil || len(digest) != sha256.Size {
		return nil, fmt.Errorf("%q is not the hash of a program", hash)
	}
	program := KeyOfProgram(digest)
	return c.fetchProgram(ctx, from, transfer.Key{
		Kind: transfer.KindExecutable, ID: [20]byte(slices.Concat(job[:], program[:])),
	}, digest)
}

// fetchProgram returns the program with a hash from the cache, or else downloads it. If hash is empty, it downloads
// whatever key names.
func (c *Cache) fetchProgram(ctx context.Context, from Peer, key transfer.Key, hash []byte) (*os.File, error) {
	if f, err := c.OpenProgram(hash); f != nil || err != nil {
		return f, err
	}
	ctx, cancel := context.WithTimeout(ctx, programTimeout)
	defer cancel()
	content, err := download(ctx, from, key)
	if err != nil {
		return nil, err
	}
	got := sha256.Sum256(content)
	if len(hash) > 0 && !bytes.Equal(got[:], hash) {
		return nil, fmt.Errorf("%w: the file has changed since the job first used it", ErrNotStored)
	}
	f, err := writeProgram(c.dir, content)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNotStored, err)
	}
	if err := c.programs.add(program{hash: got, file: f, size: int64(len(content))}); err != nil {
		c.log.Warn("cannot cache a job's program", "error", err)
	}
	return f, nil
}

// HashProgram returns the SHA-256 hash of an executable file.
func (c *Cache) HashProgram(path string) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() || info.Mode()&0o111 == 0 {
		return nil, fmt.Errorf("%s is not an executable file", path)
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	hash, err := c.HashOpenProgram(f)
	return hash, errors.Join(err, f.Close())
}

// HashOpenProgram returns the SHA-256 hash of an open file. It leaves the file's offset as it is.
func (c *Cache) HashOpenProgram(f *os.File) ([]byte, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	return c.hashes.hash(info, f)
}

// SameArchitecture reports whether a program is built for the same processor as the program at a path. It is also true
// if either is not an ELF file that can be read.
func SameArchitecture(program io.ReaderAt, path string) bool {
	other, err := os.Open(path)
	if err != nil {
		return true
	}
	defer other.Close() //nolint:errcheck // the file was only read
	a, b := elfMachine(program), elfMachine(other)
	return a == "" || b == "" || a == b
}

// elfMachine returns the field e_machine of an ELF file, or "" for any other file.
func elfMachine(f io.ReaderAt) string {
	var header [20]byte
	if _, err := f.ReadAt(header[:], 0); err != nil || string(header[:4]) != "\x7fELF" {
		return ""
	}
	return string(header[18:])
}

// OpenProgram returns the cached program with that SHA-256 hash, or nil if there is none. The caller closes the file.
func (c *Cache) OpenProgram(hash []byte) (*os.File, error) { return c.programs.open(hash) }

// writeProgram writes a program to an unlinked file from which workers can be started.
func writeProgram(dir string, content []byte) (*os.File, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	f, err := os.CreateTemp(dir, "program-*")
	if err != nil {
		return nil, err
	}
	_, err = f.Write(content)
	err = errors.Join(err, f.Chmod(0o700), f.Close())
	var readOnly *os.File
	if err == nil {
		readOnly, err = os.Open(f.Name()) // a file that is open for writing cannot be executed
	}
	return readOnly, errors.Join(err, os.Remove(f.Name()))
}

// programCache is an LRU cache of the programs that came from other nodes.
type programCache struct {
	capacity int64 // in bytes

	mu      sync.Mutex // guards entries
	entries []program  // the most recently used program is last
}

type program struct {
	hash [sha256.Size]byte
	file *os.File
	size int64
}

// open returns a new descriptor for the program with that hash, or nil.
func (p *programCache) open(hash []byte) (*os.File, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.IndexFunc(p.entries, func(x program) bool { return string(x.hash[:]) == string(hash) })
	if i < 0 {
		return nil, nil
	}
	used := p.entries[i]
	p.entries = append(slices.Delete(p.entries, i, i+1), used)
	return wire.Dup(used.file)
}

// add caches a program unless it is larger than the cache. It duplicates the descriptor, so the caller keeps its file.
func (p *programCache) add(x program) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if x.size > p.capacity || slices.ContainsFunc(p.entries, func(y program) bool { return x.hash == y.hash }) {
		return nil
	}
	f, err := wire.Dup(x.file)
	if err != nil {
		return err
	}
	x.file = f
	p.entries = append(p.entries, x)
	free := p.capacity
	for _, y := range p.entries {
		free -= y.size
	}
	for free < 0 {
		free += p.entries[0].size
		err = errors.Join(err, p.entries[0].file.Close()) // jobs that run the program have their own descriptors
		p.entries = slices.Delete(p.entries, 0, 1)
	}
	return err
}

func (p *programCache) close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	var errs []error
	for _, x := range p.entries {
		errs = append(errs, x.file.Close())
	}
	p.entries = nil
	return errors.Join(errs...)
}

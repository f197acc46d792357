package record

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mobula-dev/mobula/internal/id"
)

// The record of a job is the file job-ID.jsonl.
const filePrefix, fileSuffix = "job-", ".jsonl"

// Dir is a directory of records. Several nodes may write to it while others read: a record is replaced atomically.
type Dir string

// Entry is a record in a directory.
type Entry struct {
	// Job is the job that the file's name gives.
	Job id.Job
	// SizeBytes is the length of the file, and ModifiedUnixMs is when it was written.
	SizeBytes, ModifiedUnixMs int64
}

func (d Dir) path(job id.Job) string {
	return filepath.Join(string(d), filePrefix+job.String()+fileSuffix)
}

// Create creates the directory if necessary, and checks that records can be written to it.
func (d Dir) Create() error {
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return err
	}
	f, err := d.createTemporary()
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), os.Remove(f.Name()))
}

func (d Dir) createTemporary() (*os.File, error) {
	//nolint:gosec // The group may read, so that a team can share a directory. A directory that Create makes is private.
	return os.OpenFile(filepath.Join(string(d), ".writing-"+rand.Text()), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o640)
}

// Save replaces the record of a job. If it fails or the machine crashes, the previous record stays.
func (d Dir) Save(job id.Job, r *Record) error {
	f, err := d.createTemporary()
	if err != nil {
		return err
	}
	if err = errors.Join(r.Write(f), f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), d.path(job))
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}

// Load reads the record of a job. The error matches fs.ErrNotExist if there is none.
func (d Dir) Load(job id.Job) (*Record, error) {
	f, err := os.Open(d.path(job))
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // it is only read
	r, err := Read(f)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", f.Name(), err)
	}
	return r, nil
}

// LoadHeader reads only the header of the record of a job.
func (d Dir) LoadHeader(job id.Job) (Header, error) {
	f, err := os.Open(d.path(job))
	if err != nil {
		return Header{}, err
	}
	defer f.Close() //nolint:errcheck // it is only read
	return ReadHeader(f)
}

// List returns the records, the most recently written first. It ignores other files.
func (d Dir) List() ([]Entry, error) {
	files, err := os.ReadDir(string(d))
	if err != nil {
		return nil, err
	}
	var entries []Entry
	for _, f := range files {
		job, err := id.Parse[id.Job](strings.TrimSuffix(strings.TrimPrefix(f.Name(), filePrefix), fileSuffix))
		if err != nil || f.Name() != filepath.Base(d.path(job)) {
			continue
		}
		switch info, err := os.Stat(d.path(job)); {
		case errors.Is(err, fs.ErrNotExist): // It was deleted meanwhile.
		case err != nil:
			return nil, err
		case info.Mode().IsRegular():
			entries = append(entries, Entry{
				Job: job, SizeBytes: info.Size(), ModifiedUnixMs: info.ModTime().UnixMilli(),
			})
		}
	}
	slices.SortStableFunc(entries, func(a, b Entry) int { return cmp.Compare(b.ModifiedUnixMs, a.ModifiedUnixMs) })
	return entries, nil
}

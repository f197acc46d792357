package peers

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/cluster/distribution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/artifact"
	"github.com/mobula-dev/mobula/nodemanager/system/runtimeenv"
)

// Shipper copies code that a template names by its path from the driver's node to the node that needs it. That is
// the Go program of a call from another language, or the directory of a TypeScript module.
//
// The node that needs the code sends the query OfferCode, and gets the hash of the content. It downloads the content
// only if it does not have it yet. Tasks wait for that as they wait for a runtime environment.
//
// Invariant: within a job, a path always stands for the content that it had when the first node asked for it.
//
// All methods except OnQuery run without the lock, and may block.
type Shipper struct {
	*kernel.Shared
	artifacts *artifact.Cache
	files     *distribution.FileReader
	queries   *kernel.QueryServer
	links     *Links
}

// OnQuery answers a peer's OfferCode later. The text of the reply is the hash.
func (sp *Shipper) OnQuery(s *kernel.Session, q *mobulav1.Query, r *mobulav1.Reply) {
	// A large directory may take longer than other queries.
	sp.queries.AnswerLater(s, q, r, func(context.Context) (err error) {
		if r.Text, err = sp.hashOf(s.Job, q.GetOfferCode()); err != nil {
			r.Error = &mobulav1.ErrorValue{
				Kind:      mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV,
				Message:   err.Error(),
				Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
			}
		}
		return nil
	})
}

// hashOf returns the hash of code on the driver's node, and makes that node offer the code.
func (sp *Shipper) hashOf(j *kernel.Job, q *mobulav1.OfferCode) (string, error) {
	var driverLink *kernel.Link
	var hash func() (string, error)
	sp.Loop.Locked(func() {
		if driverLink, hash = j.DriverLink, j.Code.Shipped.Hashes[q.GetPath()]; driverLink == nil && hash == nil {
			hash = sync.OnceValues(func() (string, error) { return sp.offer(j, q) })
			j.Code.Shipped.Hashes[q.GetPath()] = hash
		}
	})
	if driverLink == nil {
		return hash()
	}
	ctx, cancel := context.WithTimeout(sp.Ctx, runtimeenv.SetupTimeout)
	defer cancel()
	r, err := sp.links.Ask(ctx, driverLink, &mobulav1.Query{Kind: &mobulav1.Query_OfferCode{OfferCode: q}})
	switch {
	case err != nil:
		return "", err
	case r.GetError() != nil:
		return "", errors.New(r.GetError().GetMessage())
	}
	return r.GetText(), nil
}

// offer makes a program or a directory of this node available to peers, and returns its hash.
func (sp *Shipper) offer(j *kernel.Job, q *mobulav1.OfferCode) (hash string, err error) {
	var digest []byte
	var snapshot string
	if q.GetDirectory() {
		snapshot, err = sp.artifacts.TakeSnapshot(q.GetPath())
		hash = filepath.Base(snapshot)
	} else {
		digest, err = sp.artifacts.HashProgram(q.GetPath())
		hash = hex.EncodeToString(digest)
	}
	sp.Loop.Locked(func() {
		switch {
		case err != nil:
			delete(j.Code.Shipped.Hashes, q.GetPath()) // The next query tries again.
		case !q.GetDirectory():
			j.Code.Shipped.Offered[artifact.KeyOfProgram(digest)] = q.GetPath()
		case !j.Ended():
			sp.artifacts.Pin(j.ID, artifact.Environment(snapshot))
		}
	})
	if err != nil {
		return "", fmt.Errorf("on the driver's node: %w", err)
	}
	return hash, nil
}

// source returns the node from which a remote job's code is downloaded.
func (sp *Shipper) source(j *kernel.Job) (from kernel.DriverNode) {
	sp.Loop.Locked(func() {
		if from = j.DriverNode; !from.Known() {
			from = kernel.DriverNode{Node: j.DriverLink.Node, Address: j.DriverLink.Address}
		}
	})
	return from
}

// Fetch copies what the workers of a remote job need from the driver's node: the snapshots of their runtime
// environment, and a program or a directory unless its path is empty.
func (sp *Shipper) Fetch(j *kernel.Job, environment, program, directory string) error {
	err := sp.fetchSnapshots(j, environment)
	if required := artifact.Required(environment); err != nil && required != environment {
		err = sp.fetchSnapshots(j, required)
	}
	if err != nil {
		return err
	}
	switch {
	case program != "":
		return sp.fetchProgram(j, program)
	case directory != "":
		return sp.fetchDirectory(j, directory)
	default:
		return nil
	}
}

// fetchProgram makes sure that this node has the program that the driver's node has at a path. If this node has the
// same content at that path, nothing is downloaded. If the driver's node cannot offer the program, or has a build for
// another processor, this node's own file is used.
func (sp *Shipper) fetchProgram(j *kernel.Job, path string) error {
	own, ownErr := sp.artifacts.HashProgram(path)
	hash, err := sp.hashOf(j, &mobulav1.OfferCode{Path: path})
	if ownErr == nil && (err != nil || hash == hex.EncodeToString(own)) {
		return nil // This node's own file is used.
	}
	var f *os.File
	if err == nil {
		from := sp.source(j)
		client := sp.TransferClient(from.Node, from.Address)
		defer client.Close() //nolint:errcheck // the download has already succeeded or failed
		f, err = sp.artifacts.FetchProgramByHash(sp.Ctx, sp.files.From(from.Node, from.Address, client), j.ID, hash)
	}
	if err != nil {
		return fmt.Errorf("the program %s is missing on node %v, and could not be copied: %w", path, sp.ID, err)
	}
	useOwn := ownErr == nil && !artifact.SameArchitecture(f, path)
	sp.Loop.Locked(func() {
		if useOwn || j.Ended() || j.Code.Shipped.Programs[path] != nil {
			_ = f.Close() // The file was only read.
			return
		}
		j.Code.Shipped.Programs[path] = f
	})
	return nil
}

// fetchDirectory copies a directory of the driver's node to this node.
func (sp *Shipper) fetchDirectory(j *kernel.Job, path string) error {
	hash, err := sp.hashOf(j, &mobulav1.OfferCode{Path: path, Directory: true})
	var dir string
	if err == nil {
		dir, err = sp.artifacts.SnapshotPath(hash)
	}
	if err == nil {
		sp.Loop.Locked(func() {
			if !j.Ended() {
				sp.artifacts.Pin(j.ID, artifact.Environment(dir))
			}
		})
		err = sp.fetchSnapshots(j, artifact.Environment(dir))
	}
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir) // Node.js identifies modules by their real paths.
	}
	if err != nil {
		return fmt.Errorf("the files in %s are missing on node %v, and could not be copied: %w", path, sp.ID, err)
	}
	sp.Loop.Locked(func() { j.Code.Shipped.Directories[path] = dir })
	return nil
}

// fetchSnapshots copies the snapshots that a remote job's runtime environment names and this node lacks. It asks the
// driver's node first, because a node in between has only the snapshots that it has needed itself. After the driver's
// exit that node may be gone, so the job's peers come first.
func (sp *Shipper) fetchSnapshots(j *kernel.Job, environment string) error {
	var driverLink *kernel.Link
	var open []*kernel.Link
	sp.Loop.Locked(func() {
		if driverLink = j.DriverLink; j.Driverless() {
			open = slices.DeleteFunc(slices.Clone(j.Links), func(l *kernel.Link) bool { return l.Session == nil })
		}
	})
	if slices.ContainsFunc(open, func(l *kernel.Link) bool {
		return sp.artifacts.FetchSnapshots(sp.Ctx, sp.filesOf(l), environment) == nil
	}) {
		return nil
	}
	if from := sp.source(j); from.Node != driverLink.Node {
		direct := sp.TransferClient(from.Node, from.Address)
		defer direct.Close() //nolint:errcheck // the download has already succeeded or failed
		if sp.artifacts.FetchSnapshots(sp.Ctx, sp.files.From(from.Node, from.Address, direct), environment) == nil {
			return nil
		}
	}
	return sp.artifacts.FetchSnapshots(sp.Ctx, sp.filesOf(driverLink), environment)
}

// filesOf returns the files of the peer of a link.
func (sp *Shipper) filesOf(l *kernel.Link) artifact.Peer {
	return sp.files.From(l.Node, l.Address, transportOf(l).bytes)
}

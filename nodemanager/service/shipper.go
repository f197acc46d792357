package service

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/artifact"
)

// codeShipper copies code that a template names by its path from the driver's node to the node that needs it. That is
// the Go program of a call from another language, or the directory of a TypeScript module.
//
// The node that needs the code sends the query OfferCode, and gets the hash of the content. It downloads the content
// only if it does not have it yet. Tasks wait for that as they wait for a runtime environment.
//
// Invariant: within a job, a path always stands for the content that it had when the first node asked for it.
//
// All methods except onQuery run without the lock, and may block.
type codeShipper struct {
	*shared
	loop      *eventLoop
	artifacts *artifact.Cache
	queries   *queryServer
	peers     *peerLinks
}

// shippedCode is a job's part in the shipping of code. All paths that are keys are those of the driver's node.
type shippedCode struct {
	hashes map[string]func() (string, error) // on the driver's node: computes the hash of a path once
	// On the driver's node: the paths of the programs that peers may download.
	offered     map[artifact.ProgramKey]string
	programs    map[string]*os.File // on other nodes: the downloaded programs
	directories map[string]string   // on other nodes: the copies of directories
}

func newShippedCode() shippedCode {
	return shippedCode{
		hashes: make(map[string]func() (string, error)), offered: make(map[artifact.ProgramKey]string),
		programs: make(map[string]*os.File), directories: make(map[string]string),
	}
}

// onQuery answers a peer's OfferCode later. The text of the reply is the hash.
func (cs *codeShipper) onQuery(s *session, q *mobulav1.Query, r *mobulav1.Reply) {
	if s.link == nil {
		r.Error = badRequest("only nodes can ask for code")
		cs.loop.send(s, mobulav1.FrameKind_FRAME_KIND_REPLY, r)
		return
	}
	// A large directory may take longer than other queries.
	cs.queries.answerLater(s, q, r, func(context.Context) (err error) {
		if r.Text, err = cs.hashOf(s.job, q.GetOfferCode()); err != nil {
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
func (cs *codeShipper) hashOf(j *job, q *mobulav1.OfferCode) (string, error) {
	var driverLink *link
	var hash func() (string, error)
	cs.loop.locked(func() {
		if driverLink, hash = j.driverLink, j.code.shipped.hashes[q.GetPath()]; driverLink == nil && hash == nil {
			hash = sync.OnceValues(func() (string, error) { return cs.offer(j, q) })
			j.code.shipped.hashes[q.GetPath()] = hash
		}
	})
	if driverLink == nil {
		return hash()
	}
	ctx, cancel := context.WithTimeout(cs.ctx, setupTimeout)
	defer cancel()
	r, err := cs.peers.ask(ctx, driverLink, &mobulav1.Query{Kind: &mobulav1.Query_OfferCode{OfferCode: q}})
	switch {
	case err != nil:
		return "", err
	case r.GetError() != nil:
		return "", errors.New(r.GetError().GetMessage())
	}
	return r.GetText(), nil
}

// offer makes a program or a directory of this node available to peers, and returns its hash.
func (cs *codeShipper) offer(j *job, q *mobulav1.OfferCode) (hash string, err error) {
	var digest []byte
	var snapshot string
	if q.GetDirectory() {
		snapshot, err = cs.artifacts.TakeSnapshot(q.GetPath())
		hash = filepath.Base(snapshot)
	} else {
		digest, err = artifact.HashProgram(q.GetPath())
		hash = hex.EncodeToString(digest)
	}
	cs.loop.locked(func() {
		switch {
		case err != nil:
			delete(j.code.shipped.hashes, q.GetPath()) // The next query tries again.
		case !q.GetDirectory():
			j.code.shipped.offered[artifact.KeyOfProgram(digest)] = q.GetPath()
		case !j.Ended():
			cs.artifacts.Pin(j.id, artifact.Environment(snapshot))
		}
	})
	if err != nil {
		return "", fmt.Errorf("on the driver's node: %w", err)
	}
	return hash, nil
}

// source returns the node from which a remote job's code is downloaded.
func (cs *codeShipper) source(j *job) (from driverNode) {
	cs.loop.locked(func() {
		if from = j.driverNode; !from.known() {
			from = driverNode{node: j.driverLink.node, address: j.driverLink.address}
		}
	})
	return from
}

// fetchProgram makes sure that this node has the program that the driver's node has at a path. If this node has the
// same content at that path, nothing is downloaded. If the driver's node cannot offer the program, or has a build for
// another processor, this node's own file is used.
func (cs *codeShipper) fetchProgram(j *job, path string) error {
	own, ownErr := artifact.HashProgram(path)
	hash, err := cs.hashOf(j, &mobulav1.OfferCode{Path: path})
	if ownErr == nil && (err != nil || hash == hex.EncodeToString(own)) {
		return nil //nolint:nilerr // this node's own file is used
	}
	var f *os.File
	if err == nil {
		from := cs.source(j)
		f, err = cs.artifacts.FetchProgramByHash(cs.ctx, from.node, from.address, j.id, hash)
	}
	if err != nil {
		return fmt.Errorf("the program %s is missing on node %v, and could not be copied: %w", path, cs.id, err)
	}
	useOwn := ownErr == nil && !artifact.SameArchitecture(f, path)
	cs.loop.locked(func() {
		if useOwn || j.Ended() || j.code.shipped.programs[path] != nil {
			_ = f.Close() // The file was only read.
			return
		}
		j.code.shipped.programs[path] = f
	})
	return nil
}

// fetchDirectory copies a directory of the driver's node to this node.
func (cs *codeShipper) fetchDirectory(j *job, path string) error {
	hash, err := cs.hashOf(j, &mobulav1.OfferCode{Path: path, Directory: true})
	var dir string
	if err == nil {
		dir, err = cs.artifacts.SnapshotPath(hash)
	}
	if err == nil {
		cs.loop.locked(func() {
			if !j.Ended() {
				cs.artifacts.Pin(j.id, artifact.Environment(dir))
			}
		})
		err = cs.fetchSnapshots(j, artifact.Environment(dir))
	}
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir) // Node.js identifies modules by their real paths.
	}
	if err != nil {
		return fmt.Errorf("the files in %s are missing on node %v, and could not be copied: %w", path, cs.id, err)
	}
	cs.loop.locked(func() { j.code.shipped.directories[path] = dir })
	return nil
}

// fetchSnapshots copies the snapshots that a remote job's runtime environment names and this node lacks. It asks the
// driver's node first, because a node in between has only the snapshots that it has needed itself. After the driver's
// exit that node may be gone, so the job's peers come first.
func (cs *codeShipper) fetchSnapshots(j *job, environment string) error {
	var driverLink *link
	var peers []*link
	cs.loop.locked(func() {
		if driverLink = j.driverLink; j.Driverless() {
			peers = slices.DeleteFunc(slices.Clone(j.links), func(l *link) bool { return l.session == nil })
		}
	})
	if slices.ContainsFunc(peers, func(l *link) bool {
		return cs.artifacts.FetchSnapshots(cs.ctx, l.bytes, environment) == nil
	}) {
		return nil
	}
	if from := cs.source(j); from.node != driverLink.node {
		direct := cs.transferClient(from.node, from.address)
		defer direct.Close() //nolint:errcheck // the download has already succeeded or failed
		if cs.artifacts.FetchSnapshots(cs.ctx, direct, environment) == nil {
			return nil
		}
	}
	return cs.artifacts.FetchSnapshots(cs.ctx, driverLink.bytes, environment)
}

// missingDirectory returns the directory in which the workers of a TypeScript template start, if it must be copied from
// the driver's node. That is the case if this node lacks the directory, or the template's module in it. Otherwise it
// returns "".
func (t *template) missingDirectory() string {
	j := t.job
	if t.language != mobulav1.Language_LANGUAGE_TYPESCRIPT || j.driverLink == nil {
		return ""
	}
	text := t.options.GetRuntimeEnv()
	if text == "" {
		text = j.workers.env[envRuntime]
	}
	r, _ := parseRuntimeEnv(text) // It was checked when the job or the template was registered.
	dir := j.workers.driverDir
	if r.WorkingDir != "" {
		dir = r.snapshot()
	}
	if artifact.IsSnapshot(r.WorkingDir) || fetched(r.WorkingDir) || !filepath.IsAbs(dir) {
		return ""
	}
	needed := dir
	switch module, _, _ := strings.Cut(t.name, "#"); {
	case strings.HasPrefix(module, "./"):
		needed = filepath.Join(dir, module)
	case filepath.IsAbs(module), strings.HasPrefix(module, "../"), strings.HasPrefix(module, "file:"):
		return "" // A copy of the directory would not provide the module.
	}
	if _, err := os.Stat(needed); err == nil {
		return ""
	}
	return dir
}

package view

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
)

const (
	// PublishStatus is the method of the StateCall by which a library publishes its status.
	PublishStatus = "PublishStatus"
	// statusKeyMax and statusBytesMax limit the key and the JSON of a document.
	statusKeyMax, statusBytesMax = 256, 32 << 10
)

// StatusBoard keeps the latest status documents that Serve, Tune, Train and Data have published on this node. They are
// only in memory, so publishing costs the control plane nothing.
//
// Invariant: it has at most stateapi.StatusesPerLibrary documents of each library, which is 2 MiB in all.
type StatusBoard struct {
	*kernel.Shared

	documents []statusDocument // in the order of their last update
}

// statusDocument is a document and the session that published it.
type statusDocument struct {
	status    *mobulav1.LibraryStatus
	publisher ownership.Session
}

// Publish stores a document, or returns why it is refused. It replaces the document with the same key, or the library's
// oldest one.
func (sb *StatusBoard) Publish(s *kernel.Session, request []byte) *mobulav1.ErrorValue {
	m := new(mobulav1.LibraryStatus)
	var wrong string
	switch err := proto.Unmarshal(request, m); {
	case err != nil:
		wrong = err.Error()
	case !slices.Contains([]string{"serve", "tune", "train", "data"}, m.GetLibrary()):
		wrong = "the library must be serve, tune, train or data"
	case len(m.GetKey()) > statusKeyMax || len(m.GetJson()) > statusBytesMax:
		wrong = fmt.Sprintf("the key has %d bytes and the document %d, but at most %d and %d are allowed",
			len(m.GetKey()), len(m.GetJson()), statusKeyMax, statusBytesMax)
	case !strings.HasPrefix(m.GetJson(), "{") || !json.Valid([]byte(m.GetJson())):
		wrong = "the document is not a JSON object"
	}
	if wrong != "" {
		return &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT,
			Message:   PublishStatus + ": " + wrong,
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		}
	}
	m = &mobulav1.LibraryStatus{
		Library:       m.GetLibrary(),
		Key:           m.GetKey(),
		Json:          m.GetJson(),
		JobId:         slices.Clone(s.Job.ID[:]),
		UpdatedUnixNs: time.Now().UnixNano(),
	}
	newer := 1
	for i, d := range slices.Backward(sb.documents) {
		if d.status.GetLibrary() != m.GetLibrary() {
			continue
		}
		if newer++; stateapi.SameStatus(d.status, m) || newer > stateapi.StatusesPerLibrary {
			sb.documents = slices.Delete(sb.documents, i, i+1)
			break
		}
	}
	sb.documents = append(sb.documents, statusDocument{m, s.ID})
	return nil
}

// Statuses returns copies of the documents. The caller must not hold the lock.
func (sb *StatusBoard) Statuses() []*mobulav1.LibraryStatus {
	sb.Loop.Lock()
	defer sb.Loop.Unlock()
	all := make([]*mobulav1.LibraryStatus, len(sb.documents))
	for i, d := range sb.documents {
		all[i] = proto.CloneOf(d.status)
		all[i].Live = sb.Loop.Session(d.publisher) != nil
	}
	return all
}

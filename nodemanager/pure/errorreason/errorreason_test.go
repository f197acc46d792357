package errorreason

import (
	"bytes"
	"regexp"
	"strings"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// These are the patterns of the Python clients that do not read reason codes. Those clients are installed, so the
// patterns can never change.
var (
	oldActor    = regexp.MustCompile(`^actor (\S+) (?:"(.*)" )?\(([0-9a-f]{32})\) ?(died: )?`)
	oldActorID  = regexp.MustCompile(`\(([0-9a-f]{32})\)|\bactor_id=([0-9a-f]{32})`)
	oldObjectID = regexp.MustCompile(`\b[0-9a-f]{40}\b`)
)

const (
	oldArgumentFailed   = " did not run because its argument failed"
	oldKilled           = "was killed"
	oldRetriesExhausted = "its task has no retries left"
	oldLineageEvicted   = "its job had no room for its lineage"
)

func TestOlderClientsRecognizeAFailedArgument(t *testing.T) {
	t.Parallel()
	e := ArgumentFailed("shop.Total",
		&mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_WORKER_CRASHED, Message: "exit status 1"})
	if e.GetCause() == nil || !strings.HasPrefix(e.GetMessage(), "shop.Total"+oldArgumentFailed) {
		t.Errorf("older clients do not recognize %v", e)
	}
}

func TestOlderClientsRecognizeALostObject(t *testing.T) {
	t.Parallel()
	lost, other := id.Object{1}, id.Object{2}
	for ending, mark := range map[string]func(*mobulav1.ErrorValue){
		oldRetriesExhausted: MarkRetriesExhausted, oldLineageEvicted: MarkLineageEvicted,
	} {
		e := ObjectLost(lost, "was lost with %v; it was drained", other)
		mark(e)
		if got := oldObjectID.FindString(e.GetMessage()); got != lost.String() ||
			!bytes.Equal(e.GetObjectId(), lost[:]) {
			t.Errorf("older clients find the object %q in %v", got, e)
		}
		if !strings.HasSuffix(e.GetMessage(), "; "+ending) {
			t.Errorf("older clients do not find %q at the end of %q", ending, e.GetMessage())
		}
	}
}

func TestOlderClientsRecognizeWhyAnActorDied(t *testing.T) {
	t.Parallel()
	crash := &mobulav1.ErrorValue{Message: "exit status 1"}
	for _, a := range []Actor{
		{ID: id.Actor{1}, Class: "shop.Cart"}, {ID: id.Actor{2}, Class: "shop.Cart", Name: "the cart"},
	} {
		for _, e := range []*mobulav1.ErrorValue{
			a.Killed(), a.ProcessDied(crash), a.OutOfScope(), a.Exited(), a.Stopped("by hand"), a.OwnerDied(),
		} {
			m := oldActor.FindStringSubmatch(e.GetMessage())
			if len(m) != 5 || m[1] != a.Class || m[2] != a.Name || m[3] != a.ID.String() {
				t.Fatalf("older clients find the actor %q in %q", m, e.GetMessage())
			}
			died, killed := m[4] != "", strings.HasPrefix(e.GetMessage()[len(m[0]):], oldKilled)
			if died != (e.GetReason() == mobulav1.ErrorReason_ERROR_REASON_ACTOR_PROCESS_DIED) ||
				killed != (e.GetReason() == mobulav1.ErrorReason_ERROR_REASON_ACTOR_KILLED) {
				t.Errorf("older clients read died=%t and killed=%t in %v", died, killed, e)
			}
			if !bytes.Equal(e.GetActorId(), a.ID[:]) || e.GetActorClass() != a.Class || e.GetActorName() != a.Name {
				t.Errorf("%v does not identify %v", e, a)
			}
		}
		e := a.Restarting(crash)
		if m := oldActorID.FindStringSubmatch(e.GetMessage()); len(m) != 3 || m[1] != a.ID.String() {
			t.Errorf("older clients find the actor %q in %q", m, e.GetMessage())
		}
	}
}

func TestAFailedCreationReplacesEveryReasonButTheActorsOwn(t *testing.T) {
	t.Parallel()
	killed := Actor{ID: id.Actor{1}, Class: "shop.Cart"}.Killed()
	killed.Kind = mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED
	for name, c := range map[string]struct {
		e    *mobulav1.ErrorValue
		want mobulav1.ErrorReason
	}{
		"the constructor failed": {
			&mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED},
			mobulav1.ErrorReason_ERROR_REASON_ACTOR_CREATION_FAILED,
		},
		"an argument's actor was killed": {
			ArgumentFailed("shop.Till", killed), mobulav1.ErrorReason_ERROR_REASON_ACTOR_CREATION_FAILED,
		},
		"the actor was killed as it began": {killed, mobulav1.ErrorReason_ERROR_REASON_ACTOR_KILLED},
	} {
		if MarkCreationFailed(c.e); c.e.GetReason() != c.want {
			t.Errorf("%s: the reason is %v, want %v", name, c.e.GetReason(), c.want)
		}
	}
}

package remoteobjects_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

const earlierBytes = 8192

func expectOtherResult(t *testing.T, encoded []byte) {
	t.Helper()
	e := errorvalue.Decode(encoded)
	if e.GetKind() != mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST ||
		!strings.Contains(e.GetMessage(), "was computed twice with different results") {
		t.Fatalf("the value is %q, with the error %v", nodetest.Text(encoded), e)
	}
}

// storeEarlier puts the result of an earlier run, which has one ref, into a node's store.
func storeEarlier(w *nodetest.World, oid, ref id.Object) {
	w.T.Helper()
	header := nodetest.Encode(&mobulav1.Value{Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK, Refs: ref[:]})
	err := w.N.Locations.StoreBytes(w.T.Context(), oid, make([]byte, earlierBytes), objectstore.Meta{Header: header})
	if err != nil {
		w.T.Fatal(err)
	}
}

// runAgain runs a task that holds the ref held, and returns a value without refs. Before it returns, prepare is called
// with its node. runAgain returns the value that the owner gets.
func runAgain(
	t *testing.T, prepare func(w *nodetest.World, result, held id.Object),
) (v ownership.Value, refs []id.Object, held id.Object) {
	t.Helper()
	c := nodetest.OpenValueCluster(t, 1, 64<<20)
	held = c.D.Put(nodetest.Value("held"))
	made := c.D.Submit(c.D.Template(nodetest.AFunction, nodetest.Only("member0")), nodetest.Inside(held))
	w := c.Members[0].Worker()
	e := w.Executes(made)
	prepare(c.Members[0], made.Object(0), held)
	w.Send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{w.Write(c.Data)}})
	c.D.Result(made, 0)
	c.Head.Locked(func(n *nodetest.Node) {
		v = *n.Dir.Lookup(made.Object(0)).Value()
		for _, o := range v.Refs {
			refs = append(refs, o.ID)
		}
	})
	return v, refs, held
}

func TestAResultGetsTheRefsOfTheEarlierBytesThatTheStoreKeeps(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v, refs, held := runAgain(t, storeEarlier)
		if v.Size != earlierBytes || len(refs) != 1 || refs[0] != held {
			t.Errorf("the value has %d bytes and the refs %v", v.Size, refs)
		}
	})
}

func TestAResultFailsIfARefOfTheEarlierBytesIsGone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v, _, _ := runAgain(t, func(w *nodetest.World, result, _ id.Object) { storeEarlier(w, result, id.Object{9}) })
		expectOtherResult(t, v.Encoded)
	})
}

func TestAResultReplacesACachedCopyWithOtherRefs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v, refs, _ := runAgain(t, func(w *nodetest.World, result, held id.Object) {
			storeEarlier(w, result, held)
			w.Locked(func(n *nodetest.Node) { n.Store.Cache(time.Now(), result, 1) })
		})
		if v.Size != nodetest.ValueBytes || len(refs) != 0 {
			t.Errorf("the value has %d bytes and the refs %v", v.Size, refs)
		}
	})
}

func TestAPullFailsOnlyWhileTheStoreHasEarlierBytesWithOtherRefs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenValueCluster(t, 1, 64<<20)
		oid := c.Produce().Object(0)
		storeEarlier(c.Head, oid, id.Object{9})
		c.D.Get(oid)
		expectOtherResult(t, nodetest.Expect[*mobulav1.Result](c.D).GetValue())
		c.Head.Locked(func(n *nodetest.Node) { n.Store.Free(oid) })
		c.D.Get(oid)
		nodetest.Expect[*mobulav1.Segment](c.D)
		if b := c.D.Place(0); b.GetSize() != nodetest.ValueBytes {
			t.Errorf("the value is at %v", b)
		}
	})
}

// Two objects can have the same id, and therefore the same place in the store.
func TestBytesWithOtherRefsAreGivenToNoReader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenValueCluster(t, 1, 64<<20)
		oid := c.D.Put(c.D.Write(c.Data))
		c.Head.Locked(func(n *nodetest.Node) { n.Store.Free(oid) })
		storeEarlier(c.Head, oid, id.Object{9})
		client := c.Members[0].N.TransferClient(c.Head.N.ID, "")
		defer client.Close() //nolint:errcheck // it never fails
		err := client.Fetch(t.Context(), transfer.Key{Kind: transfer.KindObject, ID: oid}, make([]byte, earlierBytes))
		if !errors.Is(err, transfer.ErrGone) {
			t.Errorf("the read of another node ends with %v", err)
		}
		nodetest.Expect[*mobulav1.Freed](c.D)
		c.D.Get(oid)
		nodetest.Expect[*mobulav1.Segment](c.D)
		expectOtherResult(t, nodetest.Expect[*mobulav1.Result](c.D).GetValue())
	})
}

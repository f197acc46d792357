package kernel_test

import (
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

func key(op mobulav1.KeyValue_Op, name, text string) *mobulav1.Query {
	return &mobulav1.Query{
		Kind: &mobulav1.Query_KeyValue{KeyValue: &mobulav1.KeyValue{Op: op, Key: name, Value: []byte(text)}},
	}
}

func TestKeysAreWrittenAndRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := nodetest.Open(t).Driver()
		if r := d.Ask(key(mobulav1.KeyValue_OP_GET, "k", "")); len(r.GetEntries()) != 0 || r.GetError() != nil {
			t.Errorf("%v", r)
		}
		if r := d.Ask(key(mobulav1.KeyValue_OP_PUT, "k", "v")); r.GetEntries()[0].GetVersion() != 1 {
			t.Errorf("%v", r)
		}
		r := d.Ask(key(mobulav1.KeyValue_OP_PUT_IF_ABSENT, "k", "w"))
		if r.GetError().GetKind() != mobulav1.ErrorKind_ERROR_KIND_ALREADY_EXISTS {
			t.Errorf("%v", r)
		}
		if r := d.Ask(key(mobulav1.KeyValue_OP_GET, "k", "")); string(r.GetEntries()[0].GetValue()) != "v" {
			t.Errorf("%v", r)
		}
		for _, q := range []*mobulav1.Query{key(0, "k", ""), {}} {
			if r := d.Ask(q); r.GetError().GetKind() != mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT {
				t.Errorf("%v", r)
			}
		}
	})
}

func TestAProgramCannotUseTheKeysOfNodesOrLibraries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const library = "mobula.dev/serve"
		w := nodetest.Open(t)
		in := func(namespace string, q *mobulav1.Query) *mobulav1.Query {
			q.GetKeyValue().Namespace = namespace
			return q
		}
		ordinary := w.Driver()
		for _, namespace := range []string{
			keyspace.RestorableActors, keyspace.Snapshots, keyspace.DetachedGroups, keyspace.Fences,
			keyspace.GroupNames, keyspace.JoinTokens, library,
		} {
			d := w.Driver(func(h *mobulav1.Hello) { h.Namespace = namespace })
			for op := mobulav1.KeyValue_OP_GET; op <= mobulav1.KeyValue_OP_LIST; op++ {
				if e := d.Ask(key(op, "k", "v")).GetError(); !strings.Contains(e.GetMessage(), "reserved") {
					t.Errorf("%v by a job in %s: %v", op, namespace, e)
				}
				e := ordinary.Ask(in(namespace, key(op, "k", "v"))).GetError()
				if strings.Contains(e.GetMessage(), "reserved") != (namespace != library) {
					t.Errorf("%v that names %s: %v", op, namespace, e)
				}
			}
		}
	})
}

package cluster_test

import (
	"reflect"
	"testing"
	"testing/synctest"

	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/leakcheck"
)

func TestMain(m *testing.M) { leakcheck.Main(m) }

// The constructors connect the components by hand, and the compiler does not notice a field that they leave out.
func TestEveryComponentIsConnected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, _ := nodetest.OpenTwo(t)
		w.Locked(func(n *nodetest.Node) {
			root := reflect.ValueOf(n.All)
			c := wiring{t: t, listed: make(map[reflect.Type]bool), seen: make(map[component]bool)}
			c.list(root.Type())
			c.check(root)
			for typ := range c.listed {
				if !c.reached(typ) {
					t.Errorf("the walk has not reached %v", typ)
				}
			}
		})
	})
}

// setLater lists the fields that are nil on a new node, and says when each is set.
var setLater = map[string]string{
	"kernel.Watch.reopen":         "when the watch is opened",
	"peers.JobFollower.watch":     "when the node first follows a job",
	"objects.Overflow.refusal":    "when a batch is not stored",
	"peers.JobFollower.stopWatch": "when the node first follows a job",
}

// wiring walks from a node's Components to everything that they refer to.
type wiring struct {
	t      *testing.T
	listed map[reflect.Type]bool // the pointer types of the fields of all structs that are named Components
	seen   map[component]bool
}

// component identifies one instance of a component.
type component struct {
	typ     reflect.Type
	address uintptr
}

// list notes the pointer types in a struct named Components, and in those that it contains.
func (c *wiring) list(typ reflect.Type) {
	if typ.Kind() == reflect.Pointer {
		c.listed[typ], typ = true, typ.Elem()
	}
	if typ.Name() == "Components" {
		for f := range typ.Fields() {
			c.list(f.Type)
		}
	}
}

func (c *wiring) reached(typ reflect.Type) bool {
	for x := range c.seen {
		if x.typ == typ {
			return true
		}
	}
	return false
}

// isComponent reports whether a type points to a struct that is listed in Components, or that embeds kernel.Shared.
func (c *wiring) isComponent(typ reflect.Type) bool {
	if typ.Kind() != reflect.Pointer || typ.Elem().Kind() != reflect.Struct {
		return false
	}
	shared, ok := typ.Elem().FieldByName("Shared")
	return c.listed[typ] || ok && shared.Type == reflect.TypeFor[*kernel.Shared]()
}

// check reports each nil field of a component that should hold a component, a function or an interface.
func (c *wiring) check(pointer reflect.Value) {
	x := component{pointer.Type(), pointer.Pointer()}
	if c.seen[x] {
		return
	}
	c.seen[x] = true
	c.checkFields(pointer.Elem())
}

func (c *wiring) checkFields(v reflect.Value) {
	for f, value := range v.Fields() {
		name, kind := v.Type().String()+"."+f.Name, f.Type.Kind()
		switch {
		case setLater[name] != "":
		case kind == reflect.Struct && (f.Type.Name() == "Components" || c.isComponent(reflect.PointerTo(f.Type))):
			c.checkFields(value)
		case !c.isComponent(f.Type) && kind != reflect.Func && kind != reflect.Interface:
		case value.IsNil():
			c.t.Errorf("%s is nil", name)
		case kind == reflect.Pointer:
			c.check(value)
		}
	}
}

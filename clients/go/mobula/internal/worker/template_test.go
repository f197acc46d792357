package worker

import (
	"context"
	"errors"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	"github.com/mobula-dev/mobula/internal/id"
)

// registerTill registers a method that fails with the name of its class.
func registerTill(class string) *core.Func {
	return core.Register(&core.Func{
		Kind: aMethod, Name: class + ".Open", Returns: 1, Class: &core.Class{Name: class},
		Method: func(_ context.Context, _ any, in *core.Args, out *core.Results) error {
			core.Next[string](in)
			return out.Fail(errors.New("opened by " + class))
		},
	}, nil, nil)
}

var tills = []*core.Func{registerTill("example.com/a.Till"), registerTill("example.com/b.Till")}

func TestACallRunsTheMethodOfItsActorsClassFromAnyPackage(t *testing.T) {
	t.Parallel()
	h := start(t)
	define := func(m *mobulav1.Template) uint32 {
		h.Send(mobulav1.FrameKind_FRAME_KIND_TEMPLATE, m)
		return m.GetId()
	}
	calls := []uint32{
		define(&mobulav1.Template{Id: 20, Kind: aMethod, Name: "example.com/gone.Till.Open"}),
		define(&mobulav1.Template{Id: 21, Kind: aMethod, Name: tills[0].Name}),
	}
	other := define(&mobulav1.Template{Id: 22, Kind: aMethod, Name: "example.com/gone.Safe.Open"})
	for i, till := range tills {
		a, lane, class := id.Actor{byte(i + 1)}, uint32(i+1), till.Class.Name
		creation := &mobulav1.Template{Id: 30 + lane, Kind: anActor, Name: functions[anActor].Name, Class: class}
		h.ok(h.call(lane, define(creation), "", of(a)))
		for _, template := range calls {
			h.failed(h.call(lane, template, "", of(a)), "opened by "+class)
		}
		h.failed(h.call(lane, other, "", of(a)), "is not in this program")
	}
}

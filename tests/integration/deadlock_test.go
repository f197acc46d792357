package integration

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/framework/harness/gate"
	"github.com/mobula-dev/mobula/tests/framework/long"
	"github.com/mobula-dev/mobula/tests/framework/wait"
	"github.com/mobula-dev/mobula/tests/integration/user"
	"github.com/mobula-dev/mobula/tests/integration/work"
)

// deadlockWarning is part of the node's warning about a deadlock.
const deadlockWarning = "wait for each other"

// namedWithin is how soon a deadlock must be reported.
const namedWithin = 10 * time.Second

func TestDeadlocksAreReportedToTheDriver(t *testing.T) {
	t.Parallel()
	long.Test(t, "a get is looked at when it has lasted for some seconds")
	friends := func(ctx context.Context, n int) []user.FriendHandle {
		all := make([]user.FriendHandle, n)
		for i := range all {
			all[i] = user.NewFriendRemote(ctx)
		}
		for i, f := range all {
			f.MeetRemote(ctx, all[(i+1)%n])
		}
		return all
	}
	for name, ask := range map[string]func(ctx context.Context) mobula.Ref[int]{
		"an actor that asks itself": func(ctx context.Context) mobula.Ref[int] {
			return friends(ctx, 1)[0].AskRemote(ctx, 1)
		},
		"three actors": func(ctx context.Context) mobula.Ref[int] {
			return friends(ctx, 3)[0].AskRemote(ctx, 3)
		},
		"a goroutine without context": func(ctx context.Context) mobula.Ref[int] {
			return friends(ctx, 1)[0].AskLaterRemote(ctx, 1)
		},
		"through a task": func(ctx context.Context) mobula.Ref[int] {
			return friends(ctx, 1)[0].AskByTaskRemote(ctx)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			harness.Alone(t, func() {
				var out safeBuilder
				ctx := harness.Open(t, mobula.WithOutput(&out))
				ref := ask(ctx)
				named := func(text string) bool {
					return strings.Contains(text, deadlockWarning) && strings.Contains(text, "user.Friend.Ask") &&
						strings.Contains(text, "user/deadlock.go:")
				}
				wait.Within(namedWithin).Until(t, "a warning that names the deadlock",
					func() bool { return named(out.String()) })
				if text, err := mobula.Explain(ctx, ref); err != nil || !named(text) {
					t.Errorf("explained as %s, %v", text, err)
				}
				if err := mobula.Cancel(ref); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestALongWaitIsNotADeadlock(t *testing.T) {
	t.Parallel()
	long.Test(t, "a get is looked at when it has lasted for some seconds")
	harness.Alone(t, func() {
		var out safeBuilder
		ctx := harness.Open(t, mobula.WithOutput(&out))
		g := gate.New(t)
		f := user.NewFriendRemote(ctx)
		f.MeetRemote(ctx, f)
		late := work.FlakyRemote(ctx, g.Address(), "late")
		ref := f.AskAnyRemote(ctx, late)
		visit := g.Await(t, "late")
		time.Sleep(namedWithin) // what must not come has no event
		visit.Release("")
		harness.Get(t, ref)
		if text := out.String(); strings.Contains(text, deadlockWarning) {
			t.Errorf("a false alarm: %s", text)
		}
	})
}

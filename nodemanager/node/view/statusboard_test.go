package view_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/view"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
)

func TestStatusDocumentsReplaceEachOtherAndDoNotPileUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		state := stateapi.New(stateapi.Config{})
		w.N.AttachState(state)
		d := w.Driver()
		publish := func(library, key, text string) string {
			t.Helper()
			request, err := proto.Marshal(&mobulav1.LibraryStatus{Library: library, Key: key, Json: text})
			if err != nil {
				t.Fatal(err)
			}
			return d.Ask(&mobulav1.Query{
				Kind: &mobulav1.Query_State{State: &mobulav1.StateCall{Method: view.PublishStatus, Request: request}},
			}).GetError().GetMessage()
		}
		publish("serve", "", `{"n":1}`)
		publish("serve", "", `{"n":2}`)
		for i := range 100 {
			publish("data", fmt.Sprint(i), "{}")
		}
		for want, refusal := range map[string]string{
			"library must be":   publish("other", "", "{}"),
			"not a JSON object": publish("tune", "", "{"),
			"at most":           publish("tune", "", "{}"+strings.Repeat(" ", view.StatusBytesMax)),
		} {
			if !strings.Contains(refusal, want) {
				t.Errorf("the refusal is %q, want %q", refusal, want)
			}
		}
		r, err := state.Inspect().ListLibraries(t.Context(), new(mobulav1.ListLibrariesRequest))
		all := r.GetStatuses()
		if err != nil || len(all) != 1+stateapi.StatusesPerLibrary || len(w.N.StatusBoard.Statuses()) != len(all) {
			t.Fatalf("the documents are %v, %v", all, err)
		}
		if all[0].GetKey() != "99" || !all[0].GetLive() || all[len(all)-1].GetJson() != `{"n":2}` {
			t.Errorf("the documents are %v", all)
		}
	})
}

package peers_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

// actorOn returns the record of an actor whose owner and host are the nodes with these names in nodetest.RelayNodes.
// It leaves out a node whose name is not there.
func actorOn(owner, host string) *mobulav1.ActorRecord {
	ref := func(name string) *mobulav1.NodeRef {
		if node, ok := nodetest.RelayNodes[name]; ok {
			return &mobulav1.NodeRef{NodeId: node[:], Epoch: 1}
		}
		return nil
	}
	return &mobulav1.ActorRecord{Home: ref(owner), Node: ref(host)}
}

func TestTheOwnerOfAnActorIsAskedBeforeItsHost(t *testing.T) {
	t.Parallel()
	middle, third, failed := nodetest.RelayNodes["middle"], nodetest.RelayNodes["third"], id.Node{}
	for name, x := range map[string]struct {
		record *mobulav1.ActorRecord
		want   []id.Node
	}{
		"two peers":               {actorOn("third", "middle"), []id.Node{third, middle}},
		"the owner is the host":   {actorOn("middle", "middle"), []id.Node{middle}},
		"this node is the owner":  {actorOn("origin", "third"), []id.Node{third}},
		"this node is the host":   {actorOn("middle", "origin"), []id.Node{middle}},
		"the actor has no host":   {actorOn("middle", ""), []id.Node{middle}},
		"the owner has no record": {actorOn("unreached", "third"), []id.Node{failed, third}},
		"the actor has no record": {nil, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				links := nodetest.OpenThreeNodes(t).Nodes["origin"].N.Peers
				var got []id.Node
				for l, err := range links.ToOwnerAndHost(t.Context(), links.NodeLinks(), x.record) {
					if err != nil {
						got = append(got, failed)
					} else {
						got = append(got, l.Node)
					}
				}
				if !slices.Equal(got, x.want) {
					t.Errorf("the links lead to %v, want %v", got, x.want)
				}
			})
		})
	}
}

func TestNoLinkToTheHostOpensIfTheOwnerHasAnswered(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.OpenThreeNodes(t).Nodes["origin"]
		j := w.N.Peers.NodeLinks()
		for _, err := range w.N.Peers.ToOwnerAndHost(t.Context(), j, actorOn("middle", "third")) {
			if err == nil {
				break
			}
		}
		w.Locked(func(*nodetest.Node) {
			if len(j.Links) != 1 || j.Links[0].Node != nodetest.RelayNodes["middle"] {
				t.Errorf("there are %d links, want only the link to the owner", len(j.Links))
			}
		})
	})
}

func TestTheHostGetsItsOwnTimeAfterTheOwnerHasTimedOut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.OpenThreeNodes(t).Nodes["origin"]
		release := w.Control.Hold() // The owner's address cannot be read.
		began := time.Now()
		var errs []error
		for _, err := range w.N.Peers.ToOwnerAndHost(t.Context(), w.N.Peers.NodeLinks(), actorOn("middle", "third")) {
			if errs = append(errs, err); len(errs) == 1 {
				release()
			}
		}
		took := time.Since(began).Round(time.Second)
		if len(errs) != 2 || errs[0] == nil || errs[1] != nil || took != 5*time.Second {
			t.Errorf("the errors are %v after %v, want one for the owner only, after 5s", errs, took)
		}
	})
}

package state

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/topic"
)

// topicCommand draws a command about the nodes 1 to 5 and the groups 21 to 24.
func topicCommand(t *rapid.T, update uint64) *mobulav1.Command {
	node, group := rapid.IntRange(1, 5).Draw(t, "node"), rapid.IntRange(21, 24).Draw(t, "group")
	switch rapid.IntRange(0, 11).Draw(t, "kind") {
	case 0:
		c := register(node, 0)
		if node == 2 {
			c.GetRegisterNode().Labels = []*mobulav1.NodeLabel{{Name: topic.RoleLabel, Value: topic.ServerRole}}
		}
		if rapid.Bool().Draw(t, "gpu") {
			c.GetRegisterNode().Resources = []*mobulav1.Quantity{{Name: "GPU", Units: 1}}
		}
		return c
	case 1:
		return nodeDead(node, 1)
	case 2:
		return drain(node)
	case 3:
		return removeGroup(group)
	case 4:
		return createGroup(group, node, groupDetached)
	case 5, 6:
		return createGroup(group, node)
	default:
		c := updateGroup(group, node, update, groupHost(rapid.IntRange(1, 5).Draw(t, "host"), true))
		c.GetUpdateGroup().WasComplete = true
		return c
	}
}

// A reader that applies only the changes of a topic must have what a new reader of that topic gets.
func TestTheChangesOfATopicKeepItsRecordsUpToDate(t *testing.T) {
	t.Parallel()
	topics := []topic.Topic{topic.AllNodes, topic.Deaths, topic.Servers, topic.PlainNodes, topic.DamagedGroups}
	for n := 1; n <= 4; n++ {
		topics = append(topics, topic.GroupsOf([16]byte(id16(n))), topic.Record(topic.Nodes, [16]byte(id16(n))),
			topic.Record(topic.Groups, [16]byte(id16(20+n))))
	}
	rapid.Check(t, func(rt *rapid.T) {
		r := newGroupRig(t)
		r.ok(setLimits(func(l *mobulav1.StateLimits) { l.DeadNodes = 1 }))
		for update := range uint64(40) {
			r.apply(topicCommand(rt, update+1))
		}
		restored := r.restore()
		for _, of := range topics {
			copies := make(map[string]bool)
			for _, c := range r.changes {
				if slices.Contains(c.Topics, of) {
					copies[c.Key] = c.Event.GetRecord() != nil && slices.Contains(r.s.topicsOf(c.Event.GetKey()), of)
				}
			}
			maps.DeleteFunc(copies, func(_ string, in bool) bool { return !in })
			for _, v := range []*View{r.s.View(), restored.s.View()} {
				var read []string
				for record := range v.RecordsOf([]topic.Topic{of}) {
					read = append(read, encodeKey(KeyOf(record)))
					if last := lastChange(r.changes, of.Table, read[len(read)-1]); !slices.Contains(last.Topics, of) {
						rt.Fatalf("%v lacks the change %v", of, last.Event)
					}
				}
				if want := slices.Sorted(maps.Keys(copies)); !slices.Equal(read, want) {
					rt.Fatalf("%v has the records %q, and its changes give %q", of, read, want)
				}
			}
		}
	})
}

func lastChange(changes []Change, table mobulav1.Table, key string) Change {
	for _, c := range slices.Backward(changes) {
		if c.Table == table && c.Key == key {
			return c
		}
	}
	return Change{}
}

func TestAGroupReachesOnlyItsManagerItsHostsAndItsDriver(t *testing.T) {
	t.Parallel()
	r := newGroupRig(t)
	r.ok(register(5, 1))
	r.ok(createGroup(20, 1))
	for _, step := range []struct {
		command *mobulav1.Command
		want    []int
	}{
		{updateGroup(20, 1, 1, groupHost(2, false)), []int{1, 2, 4}},
		{updateGroup(20, 1, 2, groupHost(3, false)), []int{1, 2, 3, 4}}, // Node 2 must learn that it is no host.
		{updateGroup(20, 1, 3, groupHost(3, true)), []int{1, 3, 4}},
		{removeGroup(20), []int{1, 3, 4}},
	} {
		r.ok(step.command)
		reached := slices.DeleteFunc([]int{1, 2, 3, 4, 5}, func(n int) bool {
			return !slices.Contains(r.changes[len(r.changes)-1].Topics, topic.GroupsOf([16]byte(id16(n))))
		})
		if !slices.Equal(reached, step.want) {
			t.Errorf("{%v} reaches the nodes %v, want %v", step.command, reached, step.want)
		}
	}
}

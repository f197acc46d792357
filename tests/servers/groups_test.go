package servers

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/tests/framework/long"
)

// groupOp makes a placement group with the one name, removes one, or finds which has the name.
type groupOp struct{ verb, group string }

// groupModel has the group with the name as its state. The output is the group that was made or found, empty for none.
var groupModel = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, output any) (bool, any) {
		switch op, _ := input.(groupOp); {
		case op.verb == "make" && state == "":
			return output == op.group, op.group
		case op.verb == "make":
			return output == "", state
		case op.verb == "remove" && state == op.group:
			return true, ""
		default:
			return op.verb == "remove" || output == state, state
		}
	},
}

// session is a driver that speaks the protocol itself: the Go API has no placement groups.
func (n *node) session() *wire.Conn {
	token, err := os.ReadFile(filepath.Join(n.Dir, "token"))
	check(n.t, err)
	secret, err := hex.DecodeString(strings.TrimSpace(string(token)))
	check(n.t, err)
	nc, err := net.Dial("unix", filepath.Join(n.Dir, "node.sock"))
	check(n.t, err)
	conn := wire.NewConn(nc, 0)
	n.t.Cleanup(func() { _ = conn.Close() }) // its node may have ended
	check(n.t, conn.Send(mobulav1.FrameKind_FRAME_KIND_HELLO, &mobulav1.Hello{
		ProtocolVersion: wire.ProtocolVersion,
		Role:            mobulav1.Role_ROLE_DRIVER,
		Secret:          secret,
		Pid:             int32(os.Getpid()),
		Namespace:       "groups",
	}))
	check(n.t, conn.Flush())
	return conn
}

func (op groupOp) query() *mobulav1.Query {
	switch op.verb {
	case "make":
		return &mobulav1.Query{
			Kind: &mobulav1.Query_CreatePlacementGroup{CreatePlacementGroup: &mobulav1.CreatePlacementGroup{
				PlacementGroupId: []byte(op.group),
				Name:             "one",
				Strategy:         mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_PACK,
				Bundles:          []*mobulav1.Bundle{{Resources: map[string]int64{"CPU": 1}}},
			}},
		}
	case "remove":
		return &mobulav1.Query{
			Kind: &mobulav1.Query_RemovePlacementGroup{
				RemovePlacementGroup: &mobulav1.RemovePlacementGroup{PlacementGroupId: []byte(op.group)},
			},
		}
	default:
		return &mobulav1.Query{
			Kind: &mobulav1.Query_ListPlacementGroups{ListPlacementGroups: &mobulav1.ListPlacementGroups{Name: "one"}},
		}
	}
}

// run returns the output of an operation, or that it was refused for want of a leader.
func (op groupOp) run(conn *wire.Conn) (output string, answered bool, err error) {
	err = errors.Join(conn.Send(mobulav1.FrameKind_FRAME_KIND_QUERY, op.query()), conn.Flush())
	var payload []byte
	for kind := mobulav1.FrameKind_FRAME_KIND_UNSPECIFIED; err == nil && kind != mobulav1.FrameKind_FRAME_KIND_REPLY; {
		kind, payload, err = conn.ReadFrame()
	}
	r := new(mobulav1.Reply)
	if err := errors.Join(err, r.UnmarshalVT(payload)); err != nil {
		return "", false, err
	}
	if r.GetError() == nil {
		output = op.group
	}
	for _, g := range r.GetPlacementGroups() {
		output += string(g.GetPlacementGroupId())
	}
	return output, r.GetError().GetKind() != mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, nil
}

func TestHistoryOfPlacementGroupsIsLinearizable(t *testing.T) {
	t.Parallel()
	servers := startServers(t, 3, "--shards=2")
	members := []*node{servers[0].joiner("--cpus=1").start(), servers[0].joiner("--cpus=1").start()}
	leader, began := healthy(servers...), time.Now()
	const clients = 4
	steps := long.Size(120, 300)
	done := make(chan porcupine.Operation)
	var running sync.WaitGroup
	for client := range clients {
		conn := members[client%2].session()
		running.Go(func() {
			found := rand.Text()[:16]
			for step := range steps {
				op := []groupOp{{"make", rand.Text()[:16]}, {"find", ""}, {"remove", found}}[step%3]
				call := time.Since(began)
				output, answered, err := op.run(conn)
				if err != nil {
					t.Error(err)
					return
				}
				if output != "" {
					found = output
				}
				if answered {
					done <- porcupine.Operation{
						ClientId: client,
						Input:    op,
						Output:   output,
						Call:     int64(call),
						Return:   int64(time.Since(began)),
					}
				}
			}
		})
	}
	go func() { running.Wait(); close(done) }()
	var history []porcupine.Operation
	made := 0
	for o := range done {
		if history = append(history, o); len(history) == clients*steps/3 {
			leader.Kill()
		}
		if op, _ := o.Input.(groupOp); op.verb == "make" && o.Output != "" {
			made++
		}
	}
	t.Logf("%d operations were answered, %d groups made", len(history), made)
	if made < 10 || !porcupine.CheckOperations(groupModel, history) {
		t.Errorf("too few groups were made, or no order explains %v", history)
	}
}

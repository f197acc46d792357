package servers

import (
	"path/filepath"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/framework/wait"
	"github.com/mobula-dev/mobula/tests/integration/work"
)

func (n *node) hasProgram() bool {
	found, err := filepath.Glob(filepath.Join(n.Dir, "programs", "[0-9a-f]*"))
	return err == nil && len(found) == 1
}

func TestTheProgramOfAnActorOutlivesAllMembersAndReachesNewServers(t *testing.T) {
	t.Parallel()
	server := newNode(t, "up").start()
	member := server.joiner("--cpus=1").start()
	ctx := member.open()
	ledger := work.NewLedgerRemote(ctx, mobula.Name("ledger"), mobula.Detached(), mobula.Durable(), mobula.CPU(1))
	if harness.Get(t, ledger.AddRemote(ctx, 2)); !server.hasProgram() {
		t.Error("a durable call was answered before the server had the program")
	}
	member.Kill()
	must(t, "down", server.at()) // The server loses the programs that it has only cached.
	server.AwaitExit("node is stopping")
	server.start().joiner("--cpus=1").start()

	ctx = server.open()
	ledger, err := work.GetLedger(ctx, "ledger")
	check(t, err)
	if sum := harness.Get(t, ledger.AddRemote(ctx, 3)); sum != 5 {
		t.Errorf("the sum is %d, want 5", sum)
	}
	wait.Until(t, "a new server has the program", server.joiner("--control").start().hasProgram)
}

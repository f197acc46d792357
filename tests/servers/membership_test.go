package servers

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/integration/work"
)

func TestEveryServerIsReplacedWhileAProgramRuns(t *testing.T) {
	t.Parallel()
	old := startServers(t, 3)
	p := startProgram(t, old[0])
	stop := count(p.ctx, t)

	old[0].kill() // its machine is lost
	a := old[1].joiner("--control").start()
	must(t, "controlplane", "remove", old[0].id()[:8], a.at())

	b := a.joiner("--control").start() // another one is taken away while it runs
	p.near.knows(a, b)
	p.far.knows(a, b)
	must(t, "controlplane", "remove", old[1].id(), a.at())
	old[1].ends("removed")

	old[2].kill() // and the last one gets a new disk
	eventually(t, "it is missed", func() bool {
		out, err := run(t, "controlplane", "servers", a.at())
		return err == nil && strings.Contains(out, "silent")
	})
	c := b.joiner("--control")
	c.host = old[2].host
	healthy(a, b, c.start())

	must(t, "controlplane", "shards", "3", c.at())
	eventually(t, "there are three shards", func() bool { return poll[serverList](p.near, "controlplane", "servers").Shards == 3 })
	stop()
	p.finish()
	refused(t, "matches 0 servers", "controlplane", "remove", "nobody", a.at())
	refused(t, "cannot remove itself", "controlplane", "remove", a.id(), a.at())
	refused(t, "not a server of a cluster", "controlplane", "remove", a.id(), p.near.at())
	refused(t, "shards", "controlplane", "shards", "2", a.at())
}

func TestDirectoriesThatDoNotFitAreRefused(t *testing.T) {
	t.Parallel()
	first := newNode(t, "up").start()
	sole := newNode(t)
	first.kill()
	copyOf(first, sole.dir)
	first.start()
	second, third := first.joiner("--control").start(), first.joiner("--control").start()
	healthy(first, second, third)

	copied := first.joiner("--control")
	third.kill()
	copyOf(third, copied.dir)
	third.start()
	refused(t, "is already running at", copied.args()...)

	sole.command = joinIn(second.log(), "--control")
	first.kill()
	refused(t, "the directory is outdated", sole.args()...)
	refused(t, "start it with --listen", "up", "--dir", first.dir)
	refused(t, "join with --control", joinIn(second.log(), "--dir", first.dir)...)
	refused(t, "another cluster", joinIn(newNode(t, "up").start().log(), "--control", "--dir", first.dir)...)

	eventually(t, "the others have elected a leader", func() bool { return poll[serverList](second, "controlplane", "servers").Majority })
	must(t, "controlplane", "remove", first.id(), second.at())
	refused(t, "removed", first.args()...)
	healthy(second, third)
}

func TestServerWithAnOldCopyOfItsDirectoryIsRefused(t *testing.T) {
	t.Parallel()
	all := startServers(t, 3)
	ctx, last := all[0].open(), all[2]
	last.kill()
	copyOf(last, last.dir+".old")
	healthy(all[0], all[1], last.start())
	put(ctx, t, "key")
	last.has("key")
	healthy(all...) // the others have heard how far it is
	last.kill()
	check(t, errors.Join(os.RemoveAll(last.dir), os.Rename(last.dir+".old", last.dir)))
	refused(t, "join with --control in an empty directory", last.args()...)
	all[1].has("key")
}

func TestDamagedLogIsHealedFromTheOthers(t *testing.T) {
	t.Parallel()
	all := startServers(t, 3)
	const key = "a key that is found in the log"
	put(all[2].open(), t, key)
	logs := make(map[string][]byte)
	read := func() bool {
		paths, err := filepath.Glob(filepath.Join(all[2].dir, "control", "shard-0", "*"))
		check(t, err)
		for _, path := range paths {
			if text, err := os.ReadFile(path); err == nil && bytes.Contains(text, []byte(key)) {
				logs[path] = text
			}
		}
		return len(logs) > 0
	}
	eventually(t, "the key is on its disk", read)
	must(t, "down", all[2].at())
	read()
	for path, text := range logs {
		check(t, os.WriteFile(path, bytes.ReplaceAll(text, []byte(key), bytes.ToUpper([]byte(key))), 0o600))
	}
	all[2].start().says("control plane data aside")
	healthy(all...)
	all[0].kill()
	all[2].has(key)
}

func TestTokensExpireAndAreRevokedAtAllServers(t *testing.T) {
	t.Parallel()
	all := startServers(t, 2)
	create := func(flags ...string) string {
		return must(t, append([]string{"token", "create", all[1].at()}, flags...)...)
	}
	forMembers := create("--lifetime=1h")
	member := newNode(t, joinIn(forMembers)...).start()
	refused(t, "for members only", newNode(t, joinIn(forMembers, "--control")...).args()...)
	refused(t, "the token expired at", newNode(t, joinIn(create("--lifetime=1ns"))...).args()...)
	third := newNode(t, joinIn(create("--control"), "--control")...).start()
	tokens := ask[struct{ Tokens []struct{ ID string } }](third, "token", "list").Tokens
	if len(tokens) != 3 {
		t.Errorf("tokens: %v", tokens)
	}
	for _, token := range tokens {
		must(t, "token", "revoke", token.ID, third.at())
	}
	refused(t, "not valid for this cluster", newNode(t, joinIn(forMembers)...).args()...)
	refused(t, "not valid for this cluster", all[0].joiner().args()...)
	refused(t, "no token has that id", "token", "revoke", "second", third.at())
	refused(t, "want a positive duration", "token", "create", "--lifetime=0", third.at())
	refused(t, "not a server of a cluster", "token", "create", member.at())
	third.kill()
	healthy(all[0], all[1], third.start()) // a server needs no token any more
	put(member.open(), t, "the member has stayed")
}

func TestCertificatesRotateUnderARunningProgram(t *testing.T) {
	t.Parallel()
	long(t, "outlives certificates")
	const lifetime = "--certificate-lifetime=10s"
	first := newNode(t, "up", lifetime).start()
	second := first.joiner("--control", lifetime).start()
	first.joiner("--control", lifetime).start()
	p := startProgram(t, first)
	first.kill()
	for _, n := range []*node{second, p.near, p.far} {
		eventually(t, "its first certificates have expired", func() bool { return strings.Count(n.log(), "a new key and certificate") >= 3 })
	}
	harness.Get(t, work.AddRemote(second.open(), 1, 2)) // over new connections
	p.finish()
}

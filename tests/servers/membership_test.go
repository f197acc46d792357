package servers

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/framework/long"
	"github.com/mobula-dev/mobula/tests/framework/wait"
	"github.com/mobula-dev/mobula/tests/integration/work"
)

func TestEveryServerIsReplacedWhileAProgramRuns(t *testing.T) {
	t.Parallel()
	long.Test(t, "it replaces three servers in turn")
	old := startServers(t, 3)
	p := startProgram(t, old[0])
	stop := count(p.ctx, t)

	old[0].Kill() // its machine is lost
	a := old[1].joiner("--control").start()
	must(t, "controlplane", "remove", old[0].ID()[:8], a.at())

	b := a.joiner("--control").start() // another one is taken away while it runs
	p.near.knows(a, b)
	p.far.knows(a, b)
	must(t, "controlplane", "remove", old[1].ID(), a.at())
	old[1].AwaitExit("removed")

	old[2].Kill() // and the last one gets a new disk
	wait.Until(t, "it is missed", func() bool {
		out, err := run(t, "controlplane", "servers", a.at())
		return err == nil && strings.Contains(out, "silent")
	})
	c := b.joiner("--control")
	c.Host = old[2].Host
	healthy(a, b, c.start())

	must(t, "controlplane", "shards", "3", c.at())
	wait.Until(t, "there are three shards", func() bool {
		return poll[serverList](p.near, "controlplane", "servers").Shards == 3
	})
	stop()
	p.finish()
	refused(t, "matches 0 servers", "controlplane", "remove", "nobody", a.at())
	refused(t, "cannot remove itself", "controlplane", "remove", a.ID(), a.at())
	refused(t, "not a server of a cluster", "controlplane", "remove", a.ID(), p.near.at())
	refused(t, "shards", "controlplane", "shards", "2", a.at())
}

func TestDirectoriesThatDoNotFitAreRefused(t *testing.T) {
	t.Parallel()
	first := newNode(t, "up").start()
	sole := newNode(t)
	first.Kill()
	copyOf(first, sole.Dir)
	first.start()
	second, third := first.joiner("--control").start(), first.joiner("--control").start()
	healthy(first, second, third)

	copied := first.joiner("--control")
	third.Kill()
	copyOf(third, copied.Dir)
	third.start()
	refused(t, "is already running at", copied.Args()...)

	sole.Command = joinIn(second.Log(), "--control")
	first.Kill()
	refused(t, "the directory is outdated", sole.Args()...)
	refused(t, "start it with --listen", "up", "--dir", first.Dir)
	refused(t, "join with --control", joinIn(second.Log(), "--dir", first.Dir)...)
	refused(t, "another cluster", joinIn(newNode(t, "up").start().Log(), "--control", "--dir", first.Dir)...)

	wait.Until(t, "the others have elected a leader", func() bool {
		return poll[serverList](second, "controlplane", "servers").Majority
	})
	must(t, "controlplane", "remove", first.ID(), second.at())
	refused(t, "removed", first.Args()...)
	healthy(second, third)
}

func TestServerWithAnOldCopyOfItsDirectoryIsRefused(t *testing.T) {
	t.Parallel()
	long.Test(t, "it starts three servers, and TestDirectoriesThatDoNotFitAreRefused has an outdated directory too")
	all := startServers(t, 3)
	ctx, last := all[0].open(), all[2]
	last.Kill()
	copyOf(last, last.Dir+".old")
	healthy(all[0], all[1], last.start())
	put(ctx, t, "key")
	last.has("key")
	healthy(all...) // the others have heard how far it is
	last.Kill()
	check(t, errors.Join(os.RemoveAll(last.Dir), os.Rename(last.Dir+".old", last.Dir)))
	refused(t, "join with --control in an empty directory", last.Args()...)
	all[1].has("key")
}

func TestDamagedLogIsHealedFromTheOthers(t *testing.T) {
	t.Parallel()
	all := startServers(t, 3)
	const key = "a key that is found in the log"
	put(all[2].open(), t, key)
	logs := make(map[string][]byte)
	read := func() bool {
		paths, err := filepath.Glob(filepath.Join(all[2].Dir, "control", "shard-0", "*"))
		check(t, err)
		for _, path := range paths {
			if text, err := os.ReadFile(path); err == nil && bytes.Contains(text, []byte(key)) {
				logs[path] = text
			}
		}
		return len(logs) > 0
	}
	wait.Until(t, "the key is on its disk", read)
	must(t, "down", all[2].at())
	read()
	for path, text := range logs {
		check(t, os.WriteFile(path, bytes.ReplaceAll(text, []byte(key), bytes.ToUpper([]byte(key))), 0o600))
	}
	all[2].start().AwaitLog("control plane data aside")
	healthy(all...)
	all[0].Kill()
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
	refused(t, "for members only", newNode(t, joinIn(forMembers, "--control")...).Args()...)
	refused(t, "the token expired at", newNode(t, joinIn(create("--lifetime=1ns"))...).Args()...)
	third := newNode(t, joinIn(create("--control"), "--control")...).start()
	tokens := ask[struct{ Tokens []struct{ ID string } }](third, "token", "list").Tokens
	if len(tokens) != 3 {
		t.Errorf("tokens: %v", tokens)
	}
	for _, token := range tokens {
		must(t, "token", "revoke", token.ID, third.at())
	}
	refused(t, "not valid for this cluster", newNode(t, joinIn(forMembers)...).Args()...)
	refused(t, "not valid for this cluster", all[0].joiner().Args()...)
	refused(t, "no token has that id", "token", "revoke", "second", third.at())
	refused(t, "want a positive duration", "token", "create", "--lifetime=0", third.at())
	refused(t, "not a server of a cluster", "token", "create", member.at())
	third.Kill()
	healthy(all[0], all[1], third.start()) // a server needs no token any more
	put(member.open(), t, "the member has stayed")
}

func TestCertificatesRotateUnderARunningProgram(t *testing.T) {
	t.Parallel()
	long.Test(t, "outlives certificates")
	const lifetime = "--certificate-lifetime=10s"
	first := newNode(t, "up", lifetime).start()
	second := first.joiner("--control", lifetime).start()
	first.joiner("--control", lifetime).start()
	p := startProgram(t, first)
	first.Kill()
	for _, n := range []*node{second, p.near, p.far} {
		wait.Until(t, "its first certificates have expired", func() bool {
			return strings.Count(n.Log(), "a new key and certificate") >= 3
		})
	}
	harness.Get(t, work.AddRemote(second.open(), 1, 2)) // over new connections
	p.finish()
}

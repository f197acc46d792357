package gateway

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/snapshot"
	"github.com/mobula-dev/mobula/services/gateway/internal/link"
	"github.com/mobula-dev/mobula/tests/framework/cutproxy"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// These tests cover what a session carries.

// openFake returns both ends of a session with a fake node.
func (c *cluster) openFake(d *peer, hello *mobulav1.Hello) (*peer, *mobulav1.Hello) {
	c.t.Helper()
	d.send(mobulav1.FrameKind_FRAME_KIND_HELLO, hello)
	node, got := c.acceptSession()
	expect[mobulav1.Welcome](d, mobulav1.FrameKind_FRAME_KIND_WELCOME)
	return node, got
}

func randomBytes(size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

func TestNoFrameIsLostOrRepeatedWhileTheConnectionIsCut(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{fakeNode: true})
	p, cfg := c.proxied(cutproxy.Config{Seed: 1, CutBytes: 400_000})
	d := connect(t, cfg)
	node, _ := c.openFake(d, d.hello())
	const count, kind = 2000, mobulav1.FrameKind_FRAME_KIND_RESULT
	filler := randomBytes(1000)
	for i := range uint64(count) {
		if i%(count/2) == count/4 { // A quarter of the frames is sent while there is no connection.
			p.SetDown(i < count/2)
		}
		d.send(kind, &mobulav1.Result{Sequence: i, Value: filler[:i%1000]})
		node.send(kind, &mobulav1.Result{Sequence: i, Value: filler[:i%1000]})
	}
	for _, end := range []*peer{d, node} {
		for i := range uint64(count) {
			if got := expect[mobulav1.Result](end, kind); got.GetSequence() != i ||
				!bytes.Equal(got.GetValue(), filler[:i%1000]) {
				t.Fatalf("frame %d is frame %d, or is damaged", i, got.GetSequence())
			}
		}
	}
	// The last frame of a driver that has left arrives too.
	p.SetDown(true)
	d.send(mobulav1.FrameKind_FRAME_KIND_GOODBYE, &mobulav1.Goodbye{})
	check(t, d.Close())
	p.SetDown(false)
	expect[mobulav1.Goodbye](node, mobulav1.FrameKind_FRAME_KIND_GOODBYE)
	if _, _, err := node.ReadFrame(); !errors.Is(err, io.EOF) || p.Cuts() < 2 {
		t.Errorf("after Goodbye and %d cuts: %v", p.Cuts(), err)
	}
}

func TestOutputIsDroppedFirstWhileADriverIsAway(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{gateway: Config{BacklogBytesMax: 1 << 20}, fakeNode: true})
	p, cfg := c.proxied(cutproxy.Config{})
	d := connect(t, cfg)
	node, _ := c.openFake(d, d.hello())
	p.SetDown(true)
	const lines = 1000 // They are ten times the limit, and more than the socket holds.
	for range lines {
		node.send(mobulav1.FrameKind_FRAME_KIND_NOTICE,
			&mobulav1.Notice{Kind: mobulav1.Notice_KIND_STDOUT, Lines: []string{strings.Repeat("x", 10_000)}})
	}
	node.send(mobulav1.FrameKind_FRAME_KIND_NOTICE,
		&mobulav1.Notice{Kind: mobulav1.Notice_KIND_WARNING, Lines: []string{"a deadlock"}})
	node.send(mobulav1.FrameKind_FRAME_KIND_RESULT, &mobulav1.Result{})
	p.SetDown(false)
	expect[mobulav1.Result](d, mobulav1.FrameKind_FRAME_KIND_RESULT)
	p.Cut() // A new connection begins with an acknowledgement.
	wait.Until(t, "the driver has caught up", func() bool { return c.sessions()[0].link.Backlog() == 0 })
	node.send(mobulav1.FrameKind_FRAME_KIND_RESULT, &mobulav1.Result{})
	expect[mobulav1.Result](d, mobulav1.FrameKind_FRAME_KIND_RESULT)
	shown, reported, warned := 0, 0, false
	for _, n := range d.notices {
		var dropped int
		_, _ = fmt.Sscanf(n.GetLines()[0], "%d lines of worker output", &dropped)
		reported, warned = reported+dropped, warned || n.GetLines()[0] == "a deadlock"
		if n.GetKind() == mobulav1.Notice_KIND_STDOUT {
			shown++
		}
	}
	if shown == 0 || reported == 0 || shown+reported != lines || !warned {
		t.Errorf("%d lines were shown and %d reported as dropped; the warning has arrived: %v", shown, reported, warned)
	}
}

func TestLargeValuesTravelThroughCuts(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{})
	p, cfg := c.proxied(cutproxy.Config{Seed: 2, CutBytes: 3_000_000})
	d := openSession(t, cfg)
	data := randomBytes(link.Window + 1<<20)
	var block *mobulav1.Block
	for i, size := range []int{1, link.PieceBytes, link.PieceBytes + 1, len(data)} {
		object, grant := append(make([]byte, 19), byte(i)), d.write(data[:size])
		value := &mobulav1.Value{
			Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK,
			Block:  &mobulav1.Block{Segment: grant.GetSegment(), Size: uint64(size)},
		}
		d.send(mobulav1.FrameKind_FRAME_KIND_PUT, &mobulav1.Put{ObjectId: object, Value: link.Encode(value)})
		d.send(mobulav1.FrameKind_FRAME_KIND_GET, &mobulav1.Get{ObjectIds: object})
		check(t, value.UnmarshalVT(expect[mobulav1.Result](d, mobulav1.FrameKind_FRAME_KIND_RESULT).GetValue()))
		if block = value.GetBlock(); !bytes.Equal(d.read(block), data[:size]) {
			t.Fatalf("a value of %d bytes has changed", size)
		}
	}
	if p.Cuts() == 0 {
		t.Error("the connection was never cut")
	}
	if got := openSession(t, c.config()).read(block); len(got) > 0 {
		t.Error("another session has read the segment")
	}
	if got := d.read(&mobulav1.Block{Segment: block.GetSegment(), Offset: 1 << 63, Size: 1}); len(got) > 0 {
		t.Error("bytes outside the segment were read")
	}
}

func TestAFailedUploadKeepsNoRoom(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{})
	d := openSession(t, c.config())
	wantError(t, d.write(make([]byte, 33<<20)).GetError(), mobulav1.ErrorKind_ERROR_KIND_STORE_FULL, "")
	for range 2 { // The store has room for only one of them.
		conn := must(net.Dial("unix", filepath.Join(d.dir, "values.sock")))
		check(t, binary.Write(conn, binary.LittleEndian, []uint64{1, 0, 32 << 20, 0}))
		must(conn.Write(make([]byte, 2<<20))) // It is more than the socket holds, so it returns only after the grant.
		check(t, conn.Close())
	}
	wait.Until(t, "the store has room", func() bool { return d.write([]byte("x")).GetError() == nil })
}

func TestTheFilesOfAJobReachTheNode(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{fakeNode: true})
	_, cfg := c.proxied(cutproxy.Config{Seed: 3, CutBytes: 600_000})
	d := connect(t, cfg)
	take := func(content []byte) string {
		source := t.TempDir()
		check(t, os.WriteFile(filepath.Join(source, "file"), content, 0o600))
		return must(snapshot.Take(source, d.dir))
	}
	wantCopy := func(local string, content []byte) string {
		t.Helper()
		path := c.gateway.machine.snapshotPath(filepath.Base(local))
		if !bytes.Equal(must(os.ReadFile(filepath.Join(path, "file"))), content) {
			t.Error("the file has changed")
		}
		return path
	}
	const format = `{"working_dir": "file://%s", "py_modules": ["file:///on/the/node"]}`
	large := randomBytes(1 << 20)
	ofJob, ofTask, later := take(large), take([]byte("task")), take([]byte("later"))
	hello := d.hello()
	hello.WorkerEnv = map[string]string{link.EnvRuntime: fmt.Sprintf(format, ofJob)}
	node, got := c.openFake(d, hello)
	if path := wantCopy(ofJob, large); got.GetWorkerEnv()[link.EnvRuntime] != fmt.Sprintf(format, path) ||
		got.GetWorkingDir() != path {
		t.Errorf("got %v", got)
	}
	d.send(mobulav1.FrameKind_FRAME_KIND_TEMPLATE,
		&mobulav1.Template{Options: &mobulav1.Options{RuntimeEnv: fmt.Sprintf(format, ofTask)}})
	if m := expect[mobulav1.Template](node,
		mobulav1.FrameKind_FRAME_KIND_TEMPLATE); m.GetOptions().GetRuntimeEnv() != fmt.Sprintf(format,
		wantCopy(ofTask, []byte("task"))) {
		t.Errorf("got %v", m)
	}
	upload := func(name string) *mobulav1.Reply {
		reply := new(mobulav1.Reply)
		check(t, reply.UnmarshalVT(d.transfer(3, 0, 0, 32, []byte(name))))
		return reply
	}
	wantError(t, upload(strings.Repeat("0", 32)).GetError(), mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV,
		"read the job's files")
	wantError(t, upload(strings.Repeat("../a", 8)).GetError(), invalid, "not the name")
	for range 2 { // The second time, the node has the snapshot, and the relay needs no files.
		if reply := upload(filepath.Base(later)); reply.GetText() != "file://"+wantCopy(later, []byte("later")) {
			t.Errorf("got %v", reply)
		}
		check(t, os.RemoveAll(later))
	}
}

func TestAGoProgramMustBeForTheNodesSystem(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{fakeNode: true})
	sendProgram := func(path string) *peer {
		d := connect(t, c.config())
		hello := d.hello()
		hello.HasExecutable = true
		check(t, d.SendFile(mobulav1.FrameKind_FRAME_KIND_HELLO, hello, must(os.Open(path))), d.Flush())
		return d
	}
	foreign := filepath.Join(t.TempDir(), "program")
	check(t, os.WriteFile(foreign, []byte("\xcf\xfa\xed\xfe is how a program for macOS begins"), 0o700))
	wantError(t, expect[mobulav1.Refused](sendProgram(foreign), mobulav1.FrameKind_FRAME_KIND_REFUSED).GetError(),
		invalid, "not a program for the node's system")

	sendProgram("/bin/sh")
	node, _ := c.acceptSession()
	program := must(node.TakeFile())
	defer program.Close() //nolint:errcheck // It was only read.
	if !bytes.Equal(must(io.ReadAll(program)), must(os.ReadFile("/bin/sh"))) || must(program.Stat()).Mode()&0o100 == 0 {
		t.Error("the node has got another program, or cannot run it")
	}
}

func TestHelloDescribesTheNodesMachine(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := startCluster(t, options{gateway: Config{WorkDir: dir}, fakeNode: true})
	const interpreter = "/prints/3.13"
	for python, says := range map[string]string{
		interpreter: "is Python 3.13", "/prints/": "lacks the package", dir: "cannot be run",
	} {
		d := connect(t, c.config())
		hello := d.hello()
		hello.Language, hello.LanguageVersion, hello.WorkerEnv = mobulav1.Language_LANGUAGE_PYTHON, "3.12.1",
			map[string]string{"MOBULA_PYTHON": python}
		d.send(mobulav1.FrameKind_FRAME_KIND_HELLO, hello)
		wantError(t, expect[mobulav1.Refused](d, mobulav1.FrameKind_FRAME_KIND_REFUSED).GetError(), invalid,
			"runs Python 3.12, and the node has no such interpreter with the package mobula: "+python+" "+says)
	}
	for language, want := range map[mobulav1.Language][]string{
		mobulav1.Language_LANGUAGE_PYTHON: {interpreter}, mobulav1.Language_LANGUAGE_TYPESCRIPT: {interpreter, "-e"},
	} {
		d := connect(t, c.config())
		hello := d.hello()
		hello.Role, hello.OwnsNode, hello.Pid, hello.WorkingDir, hello.WorkerArgs = mobulav1.Role_ROLE_NODE, true, 7,
			"/", []string{"/on/the/laptop", "-e"}
		hello.Language, hello.LanguageVersion, hello.WorkerEnv = language, "3.13.9", map[string]string{
			"MOBULA_PYTHON": interpreter, "MOBULA_NODE": interpreter,
		}
		hello.Reconnects, hello.MayMove, hello.Previous = true, true, []byte("previous")
		hello.Priority, hello.SpeculativeAttempts = 3, 2
		_, got := c.openFake(d, hello)
		if got.GetPriority() != 3 || got.GetSpeculativeAttempts() != 2 {
			t.Errorf("the node does not get the options of the job: %v", got)
		}
		if !got.GetReconnects() || !got.GetMayMove() || string(got.GetPrevious()) != "previous" {
			t.Errorf("the node does not learn that the driver reconnects: %v", got)
		}
		if got.GetRole() != mobulav1.Role_ROLE_DRIVER || got.GetOwnsNode() || got.GetPid() != 0 ||
			got.GetWorkingDir() != dir ||
			string(got.GetSecret()) != "\xab\xcd" || !slices.Equal(got.GetWorkerArgs(), want) {
			t.Errorf("got %v", got)
		}
	}
}

func BenchmarkUpload(b *testing.B) {
	const size = 256 << 20
	d, data := openSession(b, startCluster(b, options{storeBytes: 4 * size}).config()), randomBytes(size)
	b.SetBytes(size)
	b.ReportAllocs()
	for i := uint64(0); b.Loop(); i++ {
		object := binary.BigEndian.AppendUint64(make([]byte, 12), i)
		value := &mobulav1.Value{
			Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK,
			Block:  &mobulav1.Block{Segment: d.write(data).GetSegment(), Size: size},
		}
		d.send(mobulav1.FrameKind_FRAME_KIND_PUT, &mobulav1.Put{ObjectId: object, Value: link.Encode(value)})
		d.send(mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: object})
	}
}

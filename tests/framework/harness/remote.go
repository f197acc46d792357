package harness

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/tests/framework/cutproxy"
)

// In a build with the tag remote, every node of StartNode has a gateway, and Open makes the test a remote driver. If
// envRemote is "cut", a proxy also cuts and delays the connection. "make remote-test" runs both.
const envRemote = "MOBULA_TEST_REMOTE"

// wasRemote says whether this process has opened a remote session.
var wasRemote atomic.Bool

// tokenLock is held while RAY_AUTH_TOKEN is that of one node, from remoteAddress until Init has returned.
var tokenLock sync.Mutex

// Gateway returns the address and the token with which a remote driver reaches the node in a directory.
func Gateway(t *testing.T, dir string) (hostPort, token string) {
	t.Helper()
	access, err := httproute.ReadAccess(dir)
	if err != nil {
		t.Fatal(err)
	}
	u, err := url.Parse(access.URL)
	if err != nil {
		t.Fatal(err)
	}
	return u.Host, access.Token
}

// Setenv sets a variable in a test that runs alone. t.Setenv refuses that, because the test is parallel.
func Setenv(t *testing.T, name, value string) {
	t.Helper()
	if err := os.Setenv(name, value); err != nil { //nolint:usetesting // See above.
		t.Fatal(err)
	}
}

// remoteAddress returns the option that leads through a gateway to the node that the options name or describe. The
// caller calls stop after it has closed the session.
func remoteAddress(t *testing.T, options []mobula.InitOption) (_ mobula.InitOption, stop func()) {
	t.Helper()
	address, cfg := nodeOf(options)
	stopNode := func() {}
	if address == "" {
		address, stopNode = startOwnNode(t, cfg)
	}
	dir := strings.TrimSuffix(strings.TrimPrefix(address, "unix:"), "node.sock")
	hostPort, token := Gateway(t, dir)
	if err := linkExecutable(dir); err != nil {
		t.Fatal(err)
	}
	Setenv(t, "RAY_AUTH_TOKEN", token)
	wasRemote.Store(true)
	if os.Getenv(envRemote) != "cut" {
		return mobula.WithAddress("mobula://" + hostPort), sync.OnceFunc(stopNode)
	}
	proxy, err := cutproxy.Start(cutproxy.Config{
		Target: hostPort, Seed: 1, CutBytes: 4 << 20, CutEvery: 300 * time.Millisecond, Delay: time.Millisecond,
	})
	if err != nil {
		t.Fatal(err)
	}
	return mobula.WithAddress("mobula://" + proxy.Address()), sync.OnceFunc(func() {
		if err := proxy.Close(); err != nil {
			t.Error(err)
		}
		stopNode()
	})
}

// linkExecutable puts this program where a gateway keeps the executables that it has received. Uploading it would take
// longer than most tests do.
func linkExecutable(nodeDir string) error {
	path, err := os.Executable()
	if err != nil {
		return err
	}
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	hash := sha256.Sum256(content)
	snapshot := filepath.Join(nodeDir, "runtime", hex.EncodeToString(hash[:16]))
	if err := os.MkdirAll(snapshot, 0o700); err != nil {
		return err
	}
	if err := os.Symlink(path, filepath.Join(snapshot, "program")); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// startOwnNode starts a node in place of the node that Init would start. Embedded finds its directory.
func startOwnNode(t *testing.T, cfg agent.Config) (address string, stop func()) {
	t.Helper()
	var err error
	//nolint:usetesting // The paths of sockets must be short.
	if cfg.Dir, err = os.MkdirTemp("", "mobula-node-"); err != nil {
		t.Fatal(err)
	}
	node := StartNode(t, cfg)
	return node.Address, func() {
		node.Finish()
		node.Wait(t)
		if err := os.RemoveAll(cfg.Dir); err != nil {
			t.Error(err)
		}
	}
}

// nodeOf returns what options say about the node. It needs reflection, because package mobula does not export the type
// that its options change.
func nodeOf(options []mobula.InitOption) (address string, cfg agent.Config) {
	pointer := reflect.New(reflect.TypeFor[mobula.InitOption]().In(0).Elem())
	for _, option := range options {
		reflect.ValueOf(option).Call([]reflect.Value{pointer})
	}
	field := pointer.Elem().FieldByName
	cfg = agent.Config{
		CPUs:       field("cpus").Float(),
		Memory:     field("memory").Int(),
		StoreBytes: field("storeBytes").Uint(),
		SpillDir:   field("spillDir").String(),
		Resources:  make(map[string]float64),
	}
	for name, n := range field("resources").Seq2() {
		cfg.Resources[name.String()] = n.Float()
	}
	if gpus := field("gpus"); !gpus.IsNil() {
		cfg.GPUs = new(int(gpus.Elem().Int()))
	}
	if bytes := field("spillBytes"); !bytes.IsNil() {
		cfg.SpillBytes = new(bytes.Elem().Uint())
	}
	return field("address").String(), cfg
}

// checkWasRemote keeps a test that has not used a gateway from counting as a test of remote drivers.
func checkWasRemote(t *testing.T) {
	t.Helper()
	if remoteBuild && !wasRemote.Load() && !t.Skipped() {
		t.Error("the test has opened no session with harness.Open: call harness.SkipIfRemote at its top")
	}
}

package head

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/controlplane"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/head/authority"
	"github.com/mobula-dev/mobula/internal/id"
)

// openPart opens what a head has for its cluster, without a node manager.
func openPart(t *testing.T, cfg Config) *Head {
	t.Helper()
	cfg.Dir = shortDir(t)
	h := &Head{cfg: cfg, log: quiet}
	var err error
	if h.dir, err = openDirectory(cfg.Dir, false); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := h.Close(); err != nil {
			t.Error(err)
		}
	})
	if err := h.openCluster(t.Context()); err != nil {
		t.Fatal(err)
	}
	if cfg.Join == nil {
		if h.control, err = controlplane.Open(t.Context(), controlplane.Config{InMemory: true, Logger: quiet}); err != nil {
			t.Fatal(err)
		}
		if h.api, err = openAPI(cfg.Dir, h.dir.token, quiet, h.control); err != nil {
			t.Fatal(err)
		}
	}
	if h.client, err = h.connectControl(); err != nil {
		t.Fatal(err)
	}
	h.cluster.accept()
	return h
}

func TestMemberReachesTheControlPlaneAsItself(t *testing.T) {
	t.Parallel()
	founder := openPart(t, Config{Listen: "127.0.0.1"})
	member := openPart(t, Config{Join: founder.Invitation()})
	cp := controlPlaneClient(member.client)
	if _, err := cp.GetShard(t.Context(), &mobulav1.GetShardRequest{}); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		node id.Node
		want codes.Code
	}{{member.dir.node, codes.NotFound}, {founder.dir.node, codes.PermissionDenied}} { // NotFound: it has not registered
		if _, err := cp.Beat(t.Context(), &mobulav1.BeatRequest{Ref: &mobulav1.NodeRef{NodeId: c.node[:], Epoch: 1}}); status.Code(err) != c.want {
			t.Errorf("a beat as %v: %v, want %v", c.node, err, c.want)
		}
	}
}

func TestBeatsComeEarlyWhenTheRoomHasChangedMuch(t *testing.T) {
	t.Parallel()
	say := func(cpus, memory int64, queued uint32) load {
		return load{free: []*mobulav1.Quantity{{Name: "CPU", Units: cpus}, {Name: "memory", Units: memory}}, queued: queued}
	}
	idle := say(160, 1000, 0)
	for _, c := range []struct {
		told, now load
		near      bool
	}{
		{idle, idle, true}, {say(100, 1000, 0), say(110, 1000, 0), true}, {say(100, 1000, 0), say(130, 1000, 0), false}, {say(10, 1000, 0), say(0, 1000, 0), false},
		{say(0, 1000, 0), say(1, 1000, 0), false}, {say(0, 1000, 3), say(0, 1000, 9), true}, {say(0, 1000, 3), say(0, 1000, 0), false}, {load{}, idle, false},
		{say(0, 1000, 0), say(-10, 1000, 0), true},
	} {
		if got := c.now.near(c.told, idle); got != c.near {
			t.Errorf("from %v to %v: %v", c.told, c.now, got)
		}
	}
}

func TestCertificatesAreRenewed(t *testing.T) {
	t.Parallel()
	founder := openPart(t, Config{Listen: "127.0.0.1", CertificateLifetime: time.Hour})
	member := openPart(t, Config{Join: founder.Invitation()})
	founder.cluster.founder.lifetime = 2 * time.Hour
	for _, h := range []*Head{founder, member} {
		before := h.cluster.identity.Expires()
		if err := h.cluster.renew(t.Context()); err != nil {
			t.Fatal(err)
		}
		if gained := h.cluster.identity.Expires().Sub(before); gained < 50*time.Minute {
			t.Errorf("the next certificate is valid for %v longer", gained)
		}
		if due := time.Until(h.cluster.identity.Due()); due < 50*time.Minute || due > 70*time.Minute {
			t.Errorf("the one after that is due in %v", due)
		}
	}
	nc, err := member.cluster.Dial(t.Context(), founder.dir.node, founder.cluster.address, "h2")
	if err != nil {
		t.Fatal(err)
	}
	if err := nc.Close(); err != nil {
		t.Error(err)
	}
}

func TestExpiredCertificateOfTheHeadIsSaidToWhoJoins(t *testing.T) {
	t.Parallel()
	founder := openPart(t, Config{Listen: "127.0.0.1", CertificateLifetime: -time.Second})
	if err := tryJoin(t, founder.Invitation(), protocolVersion); err == nil || !strings.Contains(err.Error(), "is not valid now: it has expired") {
		t.Errorf("joined: %v", err)
	}
}

func TestNodesOfOtherVersionsAreToldBoth(t *testing.T) {
	t.Parallel()
	founder := openPart(t, Config{Listen: "127.0.0.1", Build: "v1.0.0"})
	err := tryJoin(t, founder.Invitation(), protocolVersion+1)
	if want := "speaks version 1 of the protocol between nodes (mobula v1.0.0), and this node version 2 (mobula v2.0.0)"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("joined: %v, want %q", err, want)
	}
}

// tryJoin asks a head for membership.
func tryJoin(t *testing.T, to *Join, version uint32) error {
	t.Helper()
	token, err := authority.ParseToken(to.Token)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	_, _, err = askToJoin(ctx, to.Address, token, &mobulav1.JoinRequest{Protocol: version, Secret: token.Secret[:], Build: "v2.0.0"})
	return err
}

func TestStrangersMayCallJoinAndNothingElse(t *testing.T) {
	t.Parallel()
	for _, m := range mobulav1.ClusterService_ServiceDesc.Methods {
		method := "/" + mobulav1.ClusterService_ServiceDesc.ServiceName + "/" + m.MethodName
		if roles := rolesOf(method); roles == 0 || (roles&strangerRole != 0) != (m.MethodName == "Join") {
			t.Errorf("%s may be called by %b", method, roles)
		}
	}
	for _, m := range mobulav1.ControlPlaneService_ServiceDesc.Methods {
		if rolesOf("/"+mobulav1.ControlPlaneService_ServiceDesc.ServiceName+"/"+m.MethodName)&strangerRole != 0 {
			t.Errorf("strangers may call %s", m.MethodName)
		}
	}
}

func TestAuthorityAndTokenStayWithTheDirectory(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	path, tokenPath := filepath.Join(dir, authorityName), filepath.Join(dir, joinTokenName)
	read := func() (token authority.Token) {
		t.Helper()
		a, err := readAuthority(path)
		if err != nil {
			t.Fatal(err)
		}
		if token, err = readJoinToken(tokenPath, a); err != nil {
			t.Fatal(err)
		}
		return token
	}
	first := read()
	if again := read(); again != first {
		t.Error("the token changes from life to life")
	}
	for _, name := range []string{path, tokenPath} {
		if info, err := os.Stat(name); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", name, info, err)
		}
	}
	if err := os.Remove(tokenPath); err != nil {
		t.Fatal(err)
	}
	if next := read(); next.Secret == first.Secret || next.Authority != first.Authority {
		t.Error("without its file the token is not replaced, or the cluster is another one")
	}
	if err := os.WriteFile(path, []byte("garbage"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := readAuthority(path); err == nil || !strings.Contains(err.Error(), path) {
		t.Errorf("a damaged authority: %v", err)
	}
}

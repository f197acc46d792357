package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/agent/authority"
	"github.com/mobula-dev/mobula/agent/transport"
	"github.com/mobula-dev/mobula/controlplane"
	clusterv1 "github.com/mobula-dev/mobula/gen/mobula/cluster/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/keyspace"
)

var quiet = slog.New(slog.DiscardHandler)

// openPart opens what a node has for its cluster, without a node manager.
func openPart(t *testing.T, cfg agent.Config) *cluster {
	t.Helper()
	cfg.Dir = t.TempDir()
	node := authority.NewSecret()
	opened, err := Open(t.Context(), agent.Host{
		Config:  cfg,
		Ref:     &mobulav1.NodeRef{NodeId: node[:], Epoch: 1},
		Log:     quiet,
		Control: controlplane.Config{Dir: filepath.Join(cfg.Dir, "control"), InMemory: true},
	})
	c, ok := opened.(*cluster)
	if !ok {
		t.Fatal(err)
	}
	api, socket := grpc.NewServer(), bufconn.Listen(1<<16)
	c.Register(api)
	go func() { _ = api.Serve(socket) }() // until it is stopped
	local, err := grpc.NewClient("passthrough:///api", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return socket.DialContext(ctx)
		}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(c.Close(), local.Close()); err != nil {
			t.Error(err)
		}
		api.Stop()
	})
	if _, _, err := c.Connect(t.Context(), local); err != nil {
		t.Fatal(err)
	}
	close(c.served)
	return c
}

// apply has a node write to the control plane.
func apply(t *testing.T, c *cluster, command *mobulav1.Command) {
	t.Helper()
	client := authority.NewSecret()
	command.Sequence = 1
	if _, err := c.records.ApplyCommands(t.Context(), &mobulav1.ApplyCommandsRequest{
		Batch: &mobulav1.Batch{ClientId: client[:], Commands: []*mobulav1.Command{command}},
	}); err != nil {
		t.Fatal(err)
	}
}

func TestMemberReachesTheControlPlaneAsItself(t *testing.T) {
	t.Parallel()
	founder := openPart(t, agent.Config{Listen: "127.0.0.1"})
	member := openPart(t, agent.Config{Join: founder.JoinInfo()})
	cp := member.records
	if _, err := cp.GetShard(t.Context(), &mobulav1.GetShardRequest{}); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		node id.Node
		want codes.Code
	}{{member.id, codes.NotFound}, {founder.id, codes.PermissionDenied}} { // NotFound: it has not registered
		if _, err := cp.Beat(t.Context(),
			&mobulav1.BeatRequest{Ref: &mobulav1.NodeRef{NodeId: c.node[:], Epoch: 1}}); status.Code(err) != c.want {
			t.Errorf("a heartbeat as %v: %v, want %v", c.node, err, c.want)
		}
	}
}

func TestCertificatesAreRenewedForNodesThatLive(t *testing.T) {
	t.Parallel()
	founder := openPart(t, agent.Config{Listen: "127.0.0.1", CertificateLifetime: time.Hour})
	member := openPart(t, agent.Config{Join: founder.JoinInfo()})
	if err := member.renew(t.Context()); status.Code(err) != codes.PermissionDenied {
		t.Errorf("a node that the cluster does not list: %v", err)
	}
	founder.cfg.CertificateLifetime = 2 * time.Hour
	apply(t, member, &mobulav1.Command{
		Kind: &mobulav1.Command_RegisterNode{RegisterNode: &mobulav1.RegisterNode{Ref: member.ref}},
	})
	for _, c := range []*cluster{member, founder} {
		before := c.identity.Expires()
		if err := c.renew(t.Context()); err != nil {
			t.Fatal(err)
		}
		if gained := c.identity.Expires().Sub(before); gained < 50*time.Minute {
			t.Errorf("the next certificate is valid for %v longer", gained)
		}
	}
	nc, err := member.Dial(t.Context(), founder.id, founder.address, "h2")
	if err != nil {
		t.Fatal(err)
	}
	if err := nc.Close(); err != nil {
		t.Error(err)
	}
}

func TestCertificateIsDueWhenTheClockJumpsOutOfIt(t *testing.T) {
	t.Parallel()
	c := openPart(t, agent.Config{Listen: "127.0.0.1", CertificateLifetime: 2 * time.Hour})
	for jump, want := range map[time.Duration]bool{
		-2 * time.Hour:    true,
		-50 * time.Minute: false,
		50 * time.Minute:  false,
		70 * time.Minute:  true,
		1000 * time.Hour:  true,
	} {
		if got := c.identity.Due(time.Now().Round(0).Add(jump)); got != want {
			t.Errorf("after a jump of %v: due %v", jump, got)
		}
	}
}

func TestMemberCannotMakeItselfAServer(t *testing.T) {
	t.Parallel()
	founder := openPart(t, agent.Config{Listen: "127.0.0.1"})
	member := openPart(t, agent.Config{Join: founder.JoinInfo()})
	access, secret := clusterv1.NewAccessServiceClient(member.control), authority.NewSecret()
	if _, err := access.CreateToken(t.Context(),
		&clusterv1.CreateTokenRequest{LifetimeNs: 1e12, Control: true}); status.Code(err) != codes.PermissionDenied {
		t.Errorf("it has made a token: %v", err)
	}
	unsealed, err := json.Marshal(grant{Hash: hashOf(secret[:]), Control: true})
	if err != nil {
		t.Fatal(err)
	}
	apply(t, member, &mobulav1.Command{
		Kind: &mobulav1.Command_PutKey{
			PutKey: &mobulav1.PutKey{Namespace: keyspace.JoinTokens, Key: firstToken, Value: unsealed},
		},
	})
	if _, err := access.Enlist(t.Context(),
		&clusterv1.EnlistRequest{Secret: secret[:]}); status.Code(err) != codes.PermissionDenied {
		t.Errorf("with a token that it has written itself: %v", err)
	}
}

func TestOnlyServersSpeakTheProtocolOfServers(t *testing.T) {
	t.Parallel()
	founder := openPart(t, agent.Config{Listen: "127.0.0.1"})
	member := openPart(t, agent.Config{Join: founder.JoinInfo()})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	port := transport.Serve(l, founder.identity, []string{transport.ProtocolServers}, func(nc *transport.Conn) {
		_, _ = io.WriteString(nc, "welcome")
	}, quiet)
	defer port.Close() //nolint:errcheck // all was said
	for c, want := range map[*cluster]string{founder: "welcome", member: ""} {
		nc, err := c.identity.DialServer(t.Context(), l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(nc); string(got) != want {
			t.Errorf("it is answered %q, %v; want %q", got, err, want)
		}
		_ = nc.Close() // the other side has
	}
}

func TestJoinReportsAnExpiredServerCertificate(t *testing.T) {
	t.Parallel()
	founder := openPart(t, agent.Config{Listen: "127.0.0.1", CertificateLifetime: -time.Second})
	if err := tryJoin(t, founder.JoinInfo(), protocolVersion); err == nil ||
		!strings.Contains(err.Error(), "is not valid now: it has expired") {
		t.Errorf("joined: %v", err)
	}
}

func TestNodesOfOtherVersionsAreToldBoth(t *testing.T) {
	t.Parallel()
	founder := openPart(t, agent.Config{Listen: "127.0.0.1", Build: "v1.0.0"})
	err := tryJoin(t, founder.JoinInfo(), protocolVersion+1)
	want := "uses version 5 of the protocol between nodes (mobula v1.0.0), and this node version 6 (mobula v2.0.0): " +
		upgradeSteps
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("joined: %v, want %q", err, want)
	}
}

// tryJoin asks a head for membership.
func tryJoin(t *testing.T, to *agent.Join, version uint32) error {
	t.Helper()
	token, err := authority.ParseToken(to.Token)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, _, err = askToJoin(ctx, to.Address, credential{token: token},
		&mobulav1.JoinRequest{Protocol: version, Secret: token.Secret[:], Build: "v2.0.0"})
	return err
}

func TestAuthorityAndTokenStayWithTheDirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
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
		t.Error("the token changes across restarts")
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

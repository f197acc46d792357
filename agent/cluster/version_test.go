package cluster

import (
	"crypto/tls"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/agent/transport"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// setVersion gives a node a certificate with another protocol version, for its next connections.
func setVersion(t *testing.T, c, issuer *cluster, version int) {
	t.Helper()
	key, request, err := newRequest()
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := issuer.server.authority.Issue(request, c.id, c.server != nil, version, time.Now(), time.Hour)
	if err := errors.Join(err, c.identity.Replace(key, certificate)); err != nil {
		t.Fatal(err)
	}
}

func TestANodeConnectsToNoNodeOfAnotherVersion(t *testing.T) {
	t.Parallel()
	founder := openPart(t, agent.Config{Listen: "127.0.0.1"})
	member := openPart(t, agent.Config{Join: founder.JoinInfo()})
	member.known.Servers = []string{founder.address}
	if err := member.checkServerVersions(t.Context()); err != nil {
		t.Fatal(err)
	}
	setVersion(t, founder, founder, protocolVersion-1)
	for _, protocol := range []string{kernel.ProtocolSession, kernel.ProtocolBulk, kernel.ProtocolState} {
		_, err := member.Dial(t.Context(), founder.id, founder.address, protocol)
		if _, ok := errors.AsType[*transport.VersionError](err); !ok {
			t.Errorf("%s: %v", protocol, err)
		}
	}
	if err := member.checkServerVersions(t.Context()); err == nil || !strings.Contains(err.Error(), founder.address) ||
		!strings.HasSuffix(err.Error(), upgradeSteps) {
		t.Errorf("the check of the servers returns %v", err)
	}
}

// Nodes of version 1 do not check the version of the node that they dial.
func TestANodeServesNoNodeOfAnotherVersion(t *testing.T) {
	t.Parallel()
	founder := openPart(t, agent.Config{Listen: "127.0.0.1"})
	key, request, err := newRequest()
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := founder.server.authority.Issue(request, id.Node{1}, false, protocolVersion-1,
		time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	dial := func(protocol string) *tls.Conn {
		nc, err := tls.Dial("tcp", founder.address, &tls.Config{
			NextProtos:         []string{protocol},
			InsecureSkipVerify: true,
			Certificates:       []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: key}},
		})
		if err != nil {
			t.Fatal(err)
		}
		return nc
	}
	link := dial(kernel.ProtocolSession)
	defer link.Close() //nolint:errcheck // the other side has closed it
	if got, err := io.ReadAll(link); len(got) > 0 || err != nil {
		t.Errorf("a link is answered with %q, %v", got, err)
	}
	client, err := clientOver(dial(transport.ProtocolGRPC))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close() //nolint:errcheck // its one call is answered
	_, err = mobulav1.NewControlPlaneServiceClient(client).Beat(t.Context(), new(mobulav1.BeatRequest))
	if status.Code(err) != codes.FailedPrecondition || !strings.HasSuffix(err.Error(), upgradeSteps) {
		t.Errorf("a heartbeat is answered with %v", err)
	}
}

func TestAServerOfVersion1RefusesAJoinWithTheStepsOfTheUpgrade(t *testing.T) {
	t.Parallel()
	const versions = "the head uses version 1 of the protocol between nodes (mobula v0.2.0), " +
		"and this node version 2 (mobula v0.3.0): "
	if got := withUpgradeSteps(versions + "run the same mobula on both"); got != versions+upgradeSteps {
		t.Errorf("the message is %q", got)
	}
}

package head

import (
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/head/authority"
	"github.com/mobula-dev/mobula/head/link"
	"github.com/mobula-dev/mobula/internal/id"
)

// protocolVersion is that of what nodes say to each other. All nodes of a cluster speak the same.
const protocolVersion = 1

// founder is what the head of a cluster has and its members have not: the authority, and the control plane behind the port.
type founder struct {
	mobulav1.UnimplementedClusterServiceServer
	cluster   *cluster
	authority *authority.Authority
	identity  *link.Identity
	token     authority.Token
	lifetime  time.Duration
	server    *grpc.Server
	queue     *link.Queue
	running   sync.WaitGroup
}

// found reads the authority of the cluster from the node's directory, or makes it.
func (h *Head) found() (*founder, error) {
	f := &founder{lifetime: h.cfg.CertificateLifetime}
	if f.lifetime == 0 {
		f.lifetime = certificateLifetime
	}
	var err error
	if f.authority, err = readAuthority(filepath.Join(h.cfg.Dir, authorityName)); err != nil {
		return nil, err
	}
	if f.token, err = readJoinToken(filepath.Join(h.cfg.Dir, joinTokenName), f.authority); err != nil {
		return nil, err
	}
	key, err := authority.NewKey()
	if err != nil {
		return nil, err
	}
	request, err := authority.Request(key)
	if err != nil {
		return nil, err
	}
	certificate, err := f.authority.Issue(request, h.dir.node, true, time.Now(), f.lifetime)
	if err != nil {
		return nil, err
	}
	f.identity, err = link.NewIdentity(h.dir.node, key, certificate, f.authority.Certificate())
	return f, err
}

// readAuthority reads the authority that lies in a file, or makes one there.
func readAuthority(path string) (*authority.Authority, error) {
	text, err := os.ReadFile(path)
	if err == nil {
		a, err := authority.Unmarshal(text)
		if err != nil {
			return nil, fmt.Errorf("read the authority of the cluster from %s: %w; without the file a new cluster begins", path, err)
		}
		return a, nil
	}
	if !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	a, err := authority.New(time.Now())
	if err != nil {
		return nil, err
	}
	if text, err = a.Marshal(); err != nil {
		return nil, err
	}
	return a, replaceFile(path, text, true)
}

// readJoinToken reads the token with which machines join, or makes one. One of another authority is replaced.
func readJoinToken(path string, a *authority.Authority) (authority.Token, error) {
	known := authority.FingerprintOf(a.Certificate())
	text, err := os.ReadFile(path)
	if err == nil {
		if token, err := authority.ParseToken(string(text)); err == nil && token.Authority == known {
			return token, nil
		}
	} else if !errors.Is(err, os.ErrNotExist) {
		return authority.Token{}, err
	}
	token := authority.Token{Secret: authority.NewSecret(), Authority: known}
	return token, replaceFile(path, []byte(token.String()+"\n"), true)
}

// serve serves the control plane, and joining, to other nodes.
func (f *founder) serve(c *cluster) {
	f.cluster, f.queue = c, link.NewQueue(c.listener.Addr())
	f.server = grpc.NewServer(grpc.Creds(link.Shaken{}), grpc.UnaryInterceptor(f.unary), grpc.StreamInterceptor(f.stream))
	mobulav1.RegisterClusterServiceServer(f.server, f)
	c.h.control.Register(f.server)
	f.running.Go(func() {
		if err := f.server.Serve(f.queue); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			c.h.log.Error("the control plane is not served to other nodes any more", "error", err)
		}
	})
}

func (f *founder) close() {
	if f.server != nil {
		f.server.Stop()
		_ = f.queue.Close() // it has nothing to fail
	}
	f.running.Wait()
}

func (f *founder) unary(ctx context.Context, req any, call *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	node, err := authorizeNode(ctx, call.FullMethod)
	if err != nil {
		return nil, err
	}
	if beat, ok := req.(*mobulav1.BeatRequest); ok && string(beat.GetRef().GetNodeId()) != string(node[:]) {
		return nil, status.Errorf(codes.PermissionDenied, "node %v cannot beat for another", node)
	}
	return handler(ctx, req)
}

func (f *founder) stream(srv any, ss grpc.ServerStream, call *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	if _, err := authorizeNode(ss.Context(), call.FullMethod); err != nil {
		return err
	}
	return handler(srv, ss)
}

// authorizeNode checks that whoever calls over the port for other nodes may do so, and returns the node that it is.
func authorizeNode(ctx context.Context, method string) (id.Node, error) {
	node, ok := link.Caller(ctx)
	caller := nodeRole
	if !ok || node == (id.Node{}) {
		caller = strangerRole
	}
	if rolesOf(method)&caller == 0 {
		return node, status.Errorf(codes.PermissionDenied, "%s needs a certificate of the cluster", method)
	}
	return node, nil
}

// Join implements mobulav1.ClusterServiceServer.
func (f *founder) Join(ctx context.Context, r *mobulav1.JoinRequest) (*mobulav1.JoinResponse, error) {
	if r.GetProtocol() != protocolVersion {
		return nil, status.Errorf(codes.FailedPrecondition, "the head speaks version %d of the protocol between nodes (mobula %s), and this node version %d (mobula %s): run the same mobula on both",
			protocolVersion, f.cluster.h.cfg.Build, r.GetProtocol(), r.GetBuild())
	}
	if subtle.ConstantTimeCompare(r.GetSecret(), f.token.Secret[:]) != 1 {
		return nil, status.Errorf(codes.PermissionDenied, "the token is not the cluster's any more: take that which the head has printed, or which lies in its directory as %s", joinTokenName)
	}
	node, err := id.FromBytes[id.Node](r.GetRef().GetNodeId())
	if err != nil || node == (id.Node{}) {
		return nil, status.Errorf(codes.InvalidArgument, "the id of the node is missing or has not 16 bytes")
	}
	if err := f.admit(ctx, node, r.GetRef().GetEpoch()); err != nil {
		return nil, err
	}
	certificate, err := f.authority.Issue(r.GetSigningRequest(), node, false, time.Now(), f.lifetime)
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "%v", err)
	}
	return &mobulav1.JoinResponse{Certificate: certificate, Authority: f.authority.Certificate().Raw, NodeId: f.cluster.h.dir.node[:]}, nil
}

// goneTimeout is how long the end of a node's life before may be on its way.
const goneTimeout = time.Second

// admit refuses a node that runs already, or that has had the life in which it comes: its directory is a copy then.
func (f *founder) admit(ctx context.Context, node id.Node, epoch uint64) error {
	runs := node == f.cluster.h.dir.node
	for until := time.Now().Add(goneTimeout); !runs && f.cluster.port.Connected(node); {
		select {
		case <-time.After(goneTimeout / 50):
			runs = time.Now().After(until)
		case <-ctx.Done():
			return status.FromContextError(ctx.Err()).Err()
		}
	}
	got, err := controlPlaneClient(f.cluster.h.client).GetRecords(ctx, &mobulav1.GetRecordsRequest{Keys: []*mobulav1.RecordKey{{Table: mobulav1.Table_TABLE_NODES, Id: node[:]}}})
	if err != nil {
		return err
	}
	const advice = "was its directory copied? Without the file \"" + nodeName + "\" in it, this one is a node of its own"
	switch last := got.GetRecords()[0].GetNode(); {
	case runs:
		return status.Errorf(codes.AlreadyExists, "node %v runs already on %s, as process %d: %s", node, last.GetHostname(), last.GetPid(), advice)
	case last.GetRef().GetEpoch() >= epoch && last != nil:
		return status.Errorf(codes.AlreadyExists, "node %v has had its life number %d before, on %s: %s", node, epoch, last.GetHostname(), advice)
	}
	return nil
}

// Renew implements mobulav1.ClusterServiceServer.
func (f *founder) Renew(ctx context.Context, r *mobulav1.RenewRequest) (*mobulav1.RenewResponse, error) {
	node, _ := link.Caller(ctx)
	certificate, err := f.authority.Issue(r.GetSigningRequest(), node, node == f.cluster.h.dir.node, time.Now(), f.lifetime)
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "%v", err)
	}
	return &mobulav1.RenewResponse{Certificate: certificate}, nil
}

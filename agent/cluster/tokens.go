package cluster

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/agent/authority"
	clusterv1 "github.com/mobula-dev/mobula/gen/mobula/cluster/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/keyspace"
)

// Join tokens are stored as keys in the control plane, so that all servers agree on them. Every member can read and
// write keys. A key therefore holds only the hash of the secret, and is valid only if the certificate authority has
// signed it.

const (
	// firstToken is the id of the token that was created with the cluster.
	firstToken = "first"
	// tokensMax limits the number of valid tokens, and tokenLifetimeMax their lifetime.
	tokensMax, tokenLifetimeMax = 1000, 10 * 365 * 24 * time.Hour
)

// grant is the stored form of a token.
type grant struct {
	Hash    []byte `json:"hash"`
	Expires int64  `json:"expires,omitempty"` // Unix time in nanoseconds; 0 is never
	Control bool   `json:"control,omitempty"`
	Revoked bool   `json:"revoked,omitempty"`
	Seal    []byte `json:"seal"`
}

func hashOf(secret []byte) []byte {
	sum := sha256.Sum256(secret)
	return sum[:]
}

func idOf(hash []byte) string { return hex.EncodeToString(hash[:6]) }

// text returns the bytes that are signed.
func (g grant) text() []byte {
	return fmt.Appendf(nil, "%x %d %t %t", g.Hash, g.Expires, g.Control, g.Revoked)
}

func (g grant) expired() bool { return g.Expires != 0 && time.Now().UnixNano() >= g.Expires }

func (g grant) valid() bool { return g.Hash != nil && !g.Revoked && !g.expired() }

func (g grant) info(name string) *clusterv1.TokenInfo {
	return &clusterv1.TokenInfo{Id: name, ExpiresUnixNs: g.Expires, Control: g.Control}
}

// grantOf decodes a key. It returns the zero grant if the key is missing or was not signed by this authority.
func (s *server) grantOf(key *mobulav1.KeyRecord) (g grant) {
	if json.Unmarshal(key.GetValue(), &g) != nil || !s.authority.Verify(g.text(), g.Seal) {
		return grant{}
	}
	return g
}

func (s *server) getGrant(ctx context.Context, name string) (grant, error) {
	got, err := s.cluster.records.GetRecords(ctx, &mobulav1.GetRecordsRequest{
		Keys: []*mobulav1.RecordKey{{Table: mobulav1.Table_TABLE_KEYS, Namespace: keyspace.JoinTokens, Name: name}},
	})
	if err != nil {
		return grant{}, err
	}
	return s.grantOf(got.GetRecords()[0].GetKey()), nil
}

// putGrant stores a grant and deletes the spent grants.
func (s *server) putGrant(ctx context.Context, name string, g grant, spent ...string) (err error) {
	if g.Seal, err = s.authority.Sign(g.text()); err != nil {
		return err
	}
	put := &mobulav1.PutKey{Namespace: keyspace.JoinTokens, Key: name}
	if put.Value, err = json.Marshal(g); err != nil {
		return err
	}
	b := &mobulav1.Batch{
		ClientId: make([]byte, 16),
		Commands: []*mobulav1.Command{{Sequence: 1, Kind: &mobulav1.Command_PutKey{PutKey: put}}},
	}
	_, _ = rand.Read(b.ClientId) // never fails: crypto/rand ends the process instead
	for i, key := range spent[:min(len(spent), tokensMax)] {
		drop := &mobulav1.DeleteKey{Namespace: keyspace.JoinTokens, Key: key}
		b.Commands = append(b.Commands,
			&mobulav1.Command{Sequence: uint64(i + 2), Kind: &mobulav1.Command_DeleteKey{DeleteKey: drop}})
	}
	got, err := s.cluster.records.ApplyCommands(ctx, &mobulav1.ApplyCommandsRequest{Batch: b})
	if err != nil {
		return err
	}
	if r := got.GetResult().GetResults()[0]; r.GetCode() != mobulav1.ResultCode_RESULT_CODE_OK {
		return status.Error(codes.FailedPrecondition, r.GetMessage())
	}
	return nil
}

// listGrants returns the valid tokens, and the ids of the tokens that can be deleted. The first token is never deleted,
// because its file would restore it.
func (s *server) listGrants(ctx context.Context) (valid []*clusterv1.TokenInfo, spent []string, err error) {
	if err := s.cluster.awaitServed(ctx); err != nil {
		return nil, nil, err
	}
	r := &mobulav1.ListRecordsRequest{
		Prefix: &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_KEYS, Namespace: keyspace.JoinTokens},
	}
	for {
		page, err := s.cluster.records.ListRecords(ctx, r)
		if err != nil {
			return nil, nil, err
		}
		for _, record := range page.GetRecords() {
			if name, g := record.GetKey().GetKey(), s.grantOf(record.GetKey()); g.valid() {
				valid = append(valid, g.info(name))
			} else if name != firstToken {
				spent = append(spent, name)
			}
		}
		if r.PageToken = page.GetNextPageToken(); len(r.PageToken) == 0 {
			return valid, spent, nil
		}
	}
}

// keepFirstToken stores the token in a sole server's directory as the cluster's first token, unless it is stored
// already.
func (s *server) keepFirstToken(ctx context.Context) error {
	hash := hashOf(s.token.Secret[:])
	if g, err := s.getGrant(ctx, firstToken); err != nil || bytes.Equal(g.Hash, hash) {
		return err
	}
	return s.putGrant(ctx, firstToken, grant{Hash: hash, Control: true})
}

// checkToken returns the grant of a token, or an error if the token is not valid.
func (s *server) checkToken(ctx context.Context, secret []byte) (grant, error) {
	const advice = `"mobula token create" on a server creates a new one`
	hash := hashOf(secret)
	for _, name := range []string{firstToken, idOf(hash)} {
		switch g, err := s.getGrant(ctx, name); {
		case err != nil:
			return grant{}, err
		case subtle.ConstantTimeCompare(g.Hash, hash) != 1 || g.Revoked:
		case g.expired():
			return grant{}, status.Errorf(codes.PermissionDenied, "the token expired at %s: %s",
				time.Unix(0, g.Expires).UTC().Format(time.RFC3339), advice)
		default:
			return g, nil
		}
	}
	return grant{}, status.Error(codes.PermissionDenied, "the token is not valid for this cluster: "+advice)
}

// CreateToken implements clusterv1.AccessServiceServer.
func (s *server) CreateToken(
	ctx context.Context, r *clusterv1.CreateTokenRequest,
) (*clusterv1.CreateTokenResponse, error) {
	lifetime := time.Duration(r.GetLifetimeNs())
	if lifetime <= 0 || lifetime > tokenLifetimeMax {
		return nil, status.Errorf(codes.InvalidArgument,
			"a token cannot be valid for %v: want a positive duration of at most ten years", lifetime)
	}
	valid, spent, err := s.listGrants(ctx)
	if err != nil {
		return nil, err
	}
	if len(valid) >= tokensMax {
		return nil, status.Errorf(codes.ResourceExhausted,
			"the limit of %d valid tokens is reached: revoke some", len(valid))
	}
	token := authority.Token{Secret: authority.NewSecret(), Authority: s.token.Authority}
	g := grant{Hash: hashOf(token.Secret[:]), Expires: time.Now().Add(lifetime).UnixNano(), Control: r.GetControl()}
	if err := s.putGrant(ctx, idOf(g.Hash), g, spent...); err != nil {
		return nil, err
	}
	return &clusterv1.CreateTokenResponse{
		Token: token.String(), Info: g.info(idOf(g.Hash)), Servers: s.control.Addresses(),
	}, nil
}

// ListTokens implements clusterv1.AccessServiceServer.
func (s *server) ListTokens(
	ctx context.Context, _ *clusterv1.ListTokensRequest,
) (*clusterv1.ListTokensResponse, error) {
	valid, _, err := s.listGrants(ctx)
	return &clusterv1.ListTokensResponse{Tokens: valid}, err
}

// RevokeToken implements clusterv1.AccessServiceServer.
func (s *server) RevokeToken(
	ctx context.Context, r *clusterv1.RevokeTokenRequest,
) (*clusterv1.RevokeTokenResponse, error) {
	if err := s.cluster.awaitServed(ctx); err != nil {
		return nil, err
	}
	g, err := s.getGrant(ctx, r.GetId())
	if err != nil {
		return nil, err
	}
	if g.Hash == nil {
		return nil, status.Error(codes.NotFound, `no token has that id: "mobula token list" shows the ids`)
	}
	g.Revoked = true
	return new(clusterv1.RevokeTokenResponse), s.putGrant(ctx, r.GetId(), g)
}

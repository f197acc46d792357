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

	clusterv1 "github.com/mobula-dev/mobula/gen/mobula/cluster/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/head/authority"
)

// Join tokens are keys of the control plane, so that all servers agree on them. Programs may read and write keys. So a key has only the hash of its
// secret, and counts only with the seal of the authority.

const (
	tokenNamespace = "mobula.dev/join-tokens"
	// firstToken is the id of the token that the cluster was founded with.
	firstToken = "first"
	// tokensMax bounds the tokens that are valid, and tokenLifetimeMax for how long.
	tokensMax, tokenLifetimeMax = 1000, 10 * 365 * 24 * time.Hour
)

// grant is what the cluster keeps of a token.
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

// text is what the seal covers.
func (g grant) text() []byte {
	return fmt.Appendf(nil, "%x %d %t %t", g.Hash, g.Expires, g.Control, g.Revoked)
}

func (g grant) expired() bool { return g.Expires != 0 && time.Now().UnixNano() >= g.Expires }

func (g grant) valid() bool { return g.Hash != nil && !g.Revoked && !g.expired() }

func (g grant) info(name string) *clusterv1.TokenInfo {
	return &clusterv1.TokenInfo{Id: name, ExpiresUnixNs: g.Expires, Control: g.Control}
}

// grantOf reads a key. One that is missing, or is not of this authority, is the zero grant.
func (s *server) grantOf(key *mobulav1.KeyRecord) (g grant) {
	if json.Unmarshal(key.GetValue(), &g) != nil || !s.authority.Sealed(g.text(), g.Seal) {
		return grant{}
	}
	return g
}

func (s *server) getGrant(ctx context.Context, name string) (grant, error) {
	got, err := s.cluster.records.GetRecords(ctx, &mobulav1.GetRecordsRequest{
		Keys: []*mobulav1.RecordKey{{Table: mobulav1.Table_TABLE_KEYS, Namespace: tokenNamespace, Name: name}},
	})
	if err != nil {
		return grant{}, err
	}
	return s.grantOf(got.GetRecords()[0].GetKey()), nil
}

// putGrant writes a grant, and deletes others that are of no more use.
func (s *server) putGrant(ctx context.Context, name string, g grant, spent ...string) (err error) {
	if g.Seal, err = s.authority.Seal(g.text()); err != nil {
		return err
	}
	put := &mobulav1.PutKey{Namespace: tokenNamespace, Key: name}
	if put.Value, err = json.Marshal(g); err != nil {
		return err
	}
	b := &mobulav1.Batch{ClientId: make([]byte, 16), Commands: []*mobulav1.Command{{Sequence: 1, Kind: &mobulav1.Command_PutKey{PutKey: put}}}}
	_, _ = rand.Read(b.ClientId) // never fails: crypto/rand ends the process instead
	for i, key := range spent[:min(len(spent), tokensMax)] {
		drop := &mobulav1.DeleteKey{Namespace: tokenNamespace, Key: key}
		b.Commands = append(b.Commands, &mobulav1.Command{Sequence: uint64(i + 2), Kind: &mobulav1.Command_DeleteKey{DeleteKey: drop}})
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

// listGrants returns the tokens that are valid, and the ids of those that can be forgotten. The first is never that: its file would bring it back.
func (s *server) listGrants(ctx context.Context) (valid []*clusterv1.TokenInfo, spent []string, err error) {
	if err := s.cluster.awaitServed(ctx); err != nil {
		return nil, nil, err
	}
	r := &mobulav1.ListRecordsRequest{Prefix: &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_KEYS, Namespace: tokenNamespace}}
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

// keepFirstToken makes the token in the directory of a sole server the cluster's first, unless it is that already.
func (s *server) keepFirstToken(ctx context.Context) error {
	hash := hashOf(s.token.Secret[:])
	if g, err := s.getGrant(ctx, firstToken); err != nil || bytes.Equal(g.Hash, hash) {
		return err
	}
	return s.putGrant(ctx, firstToken, grant{Hash: hash, Control: true})
}

// checkToken returns the grant of a token that is valid.
func (s *server) checkToken(ctx context.Context, secret []byte) (grant, error) {
	const advice = `"mobula token create" at a server makes a new one`
	hash := hashOf(secret)
	for _, name := range []string{firstToken, idOf(hash)} {
		switch g, err := s.getGrant(ctx, name); {
		case err != nil:
			return grant{}, err
		case subtle.ConstantTimeCompare(g.Hash, hash) != 1 || g.Revoked:
		case g.expired():
			return grant{}, status.Errorf(codes.PermissionDenied, "the token has expired at %s: %s", time.Unix(0, g.Expires).UTC().Format(time.RFC3339), advice)
		default:
			return g, nil
		}
	}
	return grant{}, status.Error(codes.PermissionDenied, "the token is not the cluster's any more: "+advice)
}

// CreateToken implements clusterv1.AccessServiceServer.
func (s *server) CreateToken(ctx context.Context, r *clusterv1.CreateTokenRequest) (*clusterv1.CreateTokenResponse, error) {
	lifetime := time.Duration(r.GetLifetimeNs())
	if lifetime <= 0 || lifetime > tokenLifetimeMax {
		return nil, status.Errorf(codes.InvalidArgument, "a token cannot be valid for %v: want a time above zero, and up to ten years", lifetime)
	}
	valid, spent, err := s.listGrants(ctx)
	if err != nil {
		return nil, err
	}
	if len(valid) >= tokensMax {
		return nil, status.Errorf(codes.ResourceExhausted, "%d tokens are valid, which is the most: revoke some", len(valid))
	}
	token := authority.Token{Secret: authority.NewSecret(), Authority: s.token.Authority}
	g := grant{Hash: hashOf(token.Secret[:]), Expires: time.Now().Add(lifetime).UnixNano(), Control: r.GetControl()}
	if err := s.putGrant(ctx, idOf(g.Hash), g, spent...); err != nil {
		return nil, err
	}
	return &clusterv1.CreateTokenResponse{Token: token.String(), Info: g.info(idOf(g.Hash)), Servers: s.control.Addresses()}, nil
}

// ListTokens implements clusterv1.AccessServiceServer.
func (s *server) ListTokens(ctx context.Context, _ *clusterv1.ListTokensRequest) (*clusterv1.ListTokensResponse, error) {
	valid, _, err := s.listGrants(ctx)
	return &clusterv1.ListTokensResponse{Tokens: valid}, err
}

// RevokeToken implements clusterv1.AccessServiceServer.
func (s *server) RevokeToken(ctx context.Context, r *clusterv1.RevokeTokenRequest) (*clusterv1.RevokeTokenResponse, error) {
	if err := s.cluster.awaitServed(ctx); err != nil {
		return nil, err
	}
	g, err := s.getGrant(ctx, r.GetId())
	if err != nil {
		return nil, err
	}
	if g.Hash == nil {
		return nil, status.Error(codes.NotFound, `no token has that id: "mobula token list" has the ids`)
	}
	g.Revoked = true
	return new(clusterv1.RevokeTokenResponse), s.putGrant(ctx, r.GetId(), g)
}

package httpapi

import (
	"context"
	"net/http"
	"net/url"

	"github.com/mobula-dev/mobula/internal/httproute"
)

// TokenClient manages the tokens of a node.
type TokenClient httproute.Access

// Create creates a token.
func (c TokenClient) Create(ctx context.Context, request TokenRequest) (created CreatedToken, err error) {
	err = c.call(ctx, http.MethodPost, "/api/tokens", request, &created)
	return created, err
}

// List returns the valid tokens, oldest first.
func (c TokenClient) List(ctx context.Context) (tokens []Token, err error) {
	err = c.call(ctx, http.MethodGet, "/api/tokens", nil, &tokens)
	return tokens, err
}

// Revoke revokes a token, and cancels the requests that use it.
func (c TokenClient) Revoke(ctx context.Context, id string) error {
	return c.call(ctx, http.MethodDelete, "/api/tokens/"+url.PathEscape(id), nil, nil)
}

func (c TokenClient) call(ctx context.Context, method, path string, body, into any) error {
	access := httproute.Access(c)
	request, err := access.NewRequest(ctx, method, path, body)
	if err != nil {
		return err
	}
	response, err := access.Client().Do(request) //nolint:bodyclose // Decode closes it.
	if err != nil {
		return err
	}
	return httproute.Decode(response, into)
}

package cluster

import (
	"cmp"
	"context"
	"crypto"
	"time"

	"github.com/mobula-dev/mobula/agent/authority"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

const (
	// certificateLifetime is how long a node's certificate is valid. It is renewed after half of that time.
	certificateLifetime = 24 * time.Hour
	// renewCheck is how often a node checks whether renewal is due; a single timer would miss a jump of the clock.
	// renewRetry is the longest delay after a failed renewal.
	renewCheck, renewRetry = time.Second, 10 * time.Second
)

// newRequest generates a key and a signing request for it.
func newRequest() (key crypto.Signer, request []byte, err error) {
	if key, err = authority.NewKey(); err != nil {
		return nil, nil, err
	}
	request, err = authority.Request(key)
	return key, request, err
}

// issue creates a certificate. A server's certificate is only ever issued by that server itself.
func (c *cluster) issue(a *authority.Authority, request []byte, node id.Node, server bool) ([]byte, error) {
	return a.Issue(request, node, server, protocolVersion, time.Now(),
		cmp.Or(c.cfg.CertificateLifetime, certificateLifetime))
}

// keepCertified renews the node's certificate before it expires, until ctx is done.
func (c *cluster) keepCertified(ctx context.Context) {
	for pause := renewCheck; ; {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
		if pause = renewCheck; !c.identity.Due(time.Now()) {
			continue
		}
		if err := c.renew(ctx); err == nil {
			c.log.Info("the node has a new key and certificate", "expires", c.identity.Expires())
		} else if ctx.Err() == nil {
			c.log.Warn("the certificate of the node was not renewed; trying again", "error", err, "expires",
				c.identity.Expires())
			pause = max(renewCheck, min(renewRetry, time.Until(c.identity.Expires())/4))
		}
	}
}

// renew replaces the node's key and certificate.
func (c *cluster) renew(ctx context.Context) error {
	key, request, err := newRequest()
	if err != nil {
		return err
	}
	if c.server != nil {
		certificate, err := c.issue(c.server.authority, request, c.id, true)
		if err != nil {
			return err
		}
		return c.identity.Replace(key, certificate)
	}
	ctx, cancel := context.WithTimeout(ctx, c.lease)
	defer cancel()
	answer, err := mobulav1.NewClusterServiceClient(c.control).Renew(ctx,
		&mobulav1.RenewRequest{SigningRequest: request})
	if err != nil {
		return err
	}
	return c.identity.Replace(key, answer.GetCertificate())
}

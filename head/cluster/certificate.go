package cluster

import (
	"cmp"
	"context"
	"crypto"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/head/authority"
	"github.com/mobula-dev/mobula/internal/id"
)

const (
	// certificateLifetime is for how long the certificate of a node is valid; it is renewed after half of that.
	certificateLifetime = 24 * time.Hour
	// renewLook is how often a node looks whether that is due: a timer would miss a clock that jumps. renewRetry is the longest pause after a failure.
	renewLook, renewRetry = time.Second, 10 * time.Second
)

// newRequest makes a key, and the signing request for it.
func newRequest() (key crypto.Signer, request []byte, err error) {
	if key, err = authority.NewKey(); err != nil {
		return nil, nil, err
	}
	request, err = authority.Request(key)
	return key, request, err
}

// issue makes a certificate. That of a server is made by itself only.
func (c *cluster) issue(a *authority.Authority, request []byte, node id.Node, server bool) ([]byte, error) {
	return a.Issue(request, node, server, time.Now(), cmp.Or(c.cfg.CertificateLifetime, certificateLifetime))
}

// keepCertified renews the node's certificate in time, until the context ends.
func (c *cluster) keepCertified(ctx context.Context) {
	for pause := renewLook; ; {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
		if pause = renewLook; !c.identity.Due(time.Now()) {
			continue
		}
		if err := c.renew(ctx); err == nil {
			c.log.Info("the node has a new key and certificate", "expires", c.identity.Expires())
		} else if ctx.Err() == nil {
			c.log.Warn("the certificate of the node was not renewed; trying again", "error", err, "expires", c.identity.Expires())
			pause = max(renewLook, min(renewRetry, time.Until(c.identity.Expires())/4))
		}
	}
}

// renew takes the next key and certificate.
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
	ctx, cancel := context.WithTimeout(ctx, lease)
	defer cancel()
	answer, err := mobulav1.NewClusterServiceClient(c.control).Renew(ctx, &mobulav1.RenewRequest{SigningRequest: request})
	if err != nil {
		return err
	}
	return c.identity.Replace(key, answer.GetCertificate())
}

package jobcmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/mobula-dev/mobula/cmd/mobula/httpport"
	"github.com/mobula-dev/mobula/services/jobs/client"
)

// Explain says where a submission stands, and what is ahead of it. address is the value of --address.
func Explain(ctx context.Context, address, id string) (string, error) {
	access, _, err := httpport.Find(ctx, address, "RAY_API_SERVER_ADDRESS")
	if err != nil {
		return "", err
	}
	c, err := client.New(client.Config{Access: access})
	if err != nil {
		return "", err
	}
	d, err := c.Get(ctx, id)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("submission %s is %s: %s", id, d.Status, strings.TrimSpace(d.Message)), nil
}

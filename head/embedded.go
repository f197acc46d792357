package head

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"github.com/mobula-dev/mobula/internal/takeover"
)

const (
	// EmbeddedSetting is the setting of a node's role that carries its Config, as JSON.
	EmbeddedSetting = "head"
	// KeptSetting is the setting that makes a node serve nobody on the role's descriptor, and end when the other side closes it: a program keeps
	// the nodes of a cluster so, and has sessions with them as any other program.
	KeptSetting = "kept"
)

// embeddedCluster is what EmbedClusters was given.
var embeddedCluster OpenCluster

// EmbedClusters lets the nodes that this program spawns be parts of clusters. It is for an init function: such a node never reaches main.
func EmbedClusters(open OpenCluster) { embeddedCluster = open }

// ServeEmbedded is a node that a driver has started for itself: it serves the driver on the role's descriptor and ends with it. A signal ends it as it
// ends any process, and its workers with it; the driver removes its directory.
//
// cfg has what the driver's settings cannot say: functions.
func ServeEmbedded(child *takeover.Child, cfg Config) error {
	if err := json.Unmarshal([]byte(child.Settings[EmbeddedSetting]), &cfg); err != nil {
		return errors.Join(fmt.Errorf("read the node's settings: %w", err), child.Refuse(err.Error()))
	}
	cfg.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	if cfg.Cluster == nil {
		cfg.Cluster = embeddedCluster
	}
	gone := make(chan struct{})
	var once sync.Once
	end := func() { once.Do(func() { close(gone) }) }
	cfg.OwnerGone, cfg.Lost = end, func(error) { end() }
	if child.Settings[KeptSetting] != "" {
		cfg.Shutdown = func(string) { end() }
	}
	signal.Ignore(syscall.SIGTTOU) // its warnings go to a terminal of which it is not in the foreground
	h, err := Open(context.Background(), cfg)
	if err != nil {
		return errors.Join(err, child.Refuse(err.Error()))
	}
	if err := child.Ready(); err != nil {
		return errors.Join(err, h.Close())
	}
	serve := make(chan error, 1)
	var starter <-chan struct{}
	if child.Settings[KeptSetting] == "" {
		go func() { serve <- h.ServeOwner(child.Conn()) }()
	} else {
		starter = child.Gone()
	}
	select {
	case <-gone:
	case <-starter:
	case err = <-serve:
	}
	return errors.Join(err, h.Close(), os.RemoveAll(cfg.Dir))
}

package agent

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

	"github.com/mobula-dev/mobula/internal/registry"
	"github.com/mobula-dev/mobula/internal/takeover"
	"github.com/mobula-dev/mobula/internal/wire"
)

const (
	// EmbeddedSetting is the key of the role setting that holds a node's Config as JSON.
	EmbeddedSetting = "head"
	// KeptSetting is the key of the role setting that makes a node serve no session on the role's descriptor, and stop
	// when its parent closes the descriptor. A program starts the nodes of a test cluster this way, and connects to
	// them like any other program.
	KeptSetting = "kept"
)

// embeddedCluster is the argument of EmbedClusters.
var embeddedCluster OpenCluster

// EmbedClusters lets the nodes that this program spawns form clusters. Call it from an init function, because a spawned
// node never reaches main.
func EmbedClusters(open OpenCluster) { embeddedCluster = open }

// ServeEmbedded runs a node that a driver has started for itself. The node serves the driver on the role's descriptor
// and stops when the driver exits. A signal kills the node and its workers in the usual way, and the driver then
// removes the directory.
//
// cfg supplies the defaults and the function fields, which the driver's JSON settings cannot carry.
func ServeEmbedded(child *takeover.Child, cfg Config) error {
	if err := json.Unmarshal([]byte(child.Settings[EmbeddedSetting]), &cfg); err != nil {
		return errors.Join(fmt.Errorf("read the node's settings: %w", err), child.Refuse(err.Error()))
	}
	cfg.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	if cfg.Cluster == nil {
		cfg.Cluster = embeddedCluster
	}
	if cfg.OpenDashboard == nil {
		cfg.OpenDashboard = embeddedDashboard
	}
	gone := make(chan struct{})
	var once sync.Once
	end := func() { once.Do(func() { close(gone) }) }
	cfg.OwnerGone, cfg.Lost = end, func(error) { end() }
	if child.Settings[KeptSetting] != "" {
		cfg.Shutdown, cfg.unlisted = func(string) { end() }, true
	} else {
		cfg.driver = os.Getppid()
	}
	signal.Ignore(syscall.SIGTTOU) // The node writes warnings to the terminal from a background process group.
	a, err := Open(context.Background(), cfg)
	if err != nil {
		return errors.Join(err, child.Refuse(err.Error()))
	}
	if child.Settings[KeptSetting] == "" {
		a.registration = registry.NewEmbedded(a.cfg.Dir)
		// Few programs need to be found, so a registry that cannot be written is not worth a warning.
		_ = a.registration.Publish(context.Background())
	}
	if err = a.serveStarter(child, gone); wire.HungUp(err) {
		err = nil // The driver has left before its session was open, for example after Ctrl-C.
	}
	return errors.Join(err, a.Close(), os.RemoveAll(cfg.Dir))
}

// serveStarter reports that the node is ready, and returns when the program that started the node has left or gone is
// closed.
func (a *Agent) serveStarter(child *takeover.Child, gone <-chan struct{}) error {
	err := child.Ready()
	if err != nil {
		return err
	}
	serve := make(chan error, 1)
	var starter <-chan struct{}
	if child.Settings[KeptSetting] == "" {
		go func() { serve <- a.ServeOwner(child.Conn()) }()
	} else {
		starter = child.Gone()
	}
	select {
	case <-gone:
	case <-starter:
	case err = <-serve:
	}
	return err
}

// Package dashboardconfig has the types with which a node starts its dashboard. The agent and the Go client use them
// without linking services/dashboard, which implements Open.
package dashboardconfig

import (
	"io"
	"log/slog"
	"os/exec"

	"google.golang.org/grpc"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// DefaultPort is the port on which Ray's users expect a dashboard.
const DefaultPort = 8265

// Settings say whether a node serves the dashboard and records its jobs. The zero value does neither. The Python and
// TypeScript clients send these fields by name, as JSON.
type Settings struct {
	// Serve makes the node serve the dashboard over HTTP.
	Serve bool
	// Host is the address or the name to listen on. Empty means 127.0.0.1.
	Host string
	// Port is the port to listen on; 0 picks a free port. If the port is taken, the node uses another.
	Port int
	// AllowedHosts are further names by which browsers may reach the dashboard, such as the name of a proxy.
	AllowedHosts []string
	// HistoryDir is the directory in which each job leaves a record. If it is empty, no job is recorded.
	HistoryDir string
	// HealthAddress is the host:port of the node's health port, which only the mobula program serves. If it is empty,
	// there is none.
	HealthAddress string `json:"-"`
}

// Wanted reports whether the settings ask for anything.
func (s Settings) Wanted() bool { return s.Serve || s.HistoryDir != "" || s.HealthAddress != "" }

// Node is the node that a dashboard shows.
type Node struct {
	// Dir is the node's directory.
	Dir string
	// Conn reaches the node's RPCs in the role of a user. It stays open until the dashboard is closed.
	Conn grpc.ClientConnInterface
	// Version is the node's version.
	Version string
	// Logger receives the dashboard's log.
	Logger *slog.Logger
	// Ref identifies the node and its epoch.
	Ref *mobulav1.NodeRef
	// Control reaches the control plane in the role of a node, for a service that keeps records there.
	Control mobulav1.ControlPlaneServiceClient
	// CreateLog creates a log in the node's log directory, where ReadLog finds it.
	CreateLog func(name string) io.WriteCloser
	// StartTool starts a child process. The caller must call wait once, in place of cmd.Wait. The node treats any other
	// child process as the orphan of a worker, and kills it.
	StartTool func(cmd *exec.Cmd) (wait func() error, err error)
}

// Open starts a dashboard. The node closes it before it stops anything else, so that the final records can be written.
type Open func(Settings, Node) (io.Closer, error)

// AccessFile is the file in a node's directory that has the dashboard's address and tokens. It exists only while the
// dashboard is served.
const AccessFile = "dashboard.json"

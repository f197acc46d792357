package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"strconv"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// roleVariable gives this program a role in a cluster. Its arguments are then the cluster's directory and the number of
// executor nodes.
const roleVariable = "MOBULA_SIMULATION_ROLE"

// The roles. Each one listens on a socket of its name in the cluster's directory.
const controlRole, ownerRole, executorsRole = "control", "owner", "executors"

// driverSocket is where the owner accepts the driver.
const driverSocket = "driver"

// usage is what a process has used since it was last asked.
type usage struct {
	CPU time.Duration
	// Held is the time for which the nodes have held their locks, and HeldMax is the largest such time of one node.
	Held, HeldMax time.Duration
	// NodesUsed counts the nodes whose workers have run something.
	NodesUsed int
	// Workers counts the workers that run now.
	Workers int
	// Commands counts what the control plane was asked to apply. Reads counts its other requests, except for
	// heartbeats.
	Commands, Reads int64
	// Records and Bytes count what the nodes have received from the control plane, except for answers to heartbeats.
	// Watches counts the streams that they have opened.
	Records, Bytes, Watches int64
	// Memory is the size of the live heap and of the stacks. Only the answer to memoryRequest has it.
	Memory uint64
}

// The requests to a role. It answers each with its usage, but only takeRequest begins a new period.
const takeRequest, peekRequest, stopRequest, breakRequest, memoryRequest = 't', 'p', 's', 'b', 'm'

// serve runs a role until standard input closes. It prints its usage when it is ready, and again for each request that
// it reads.
func serve(role string, args []string) error {
	if len(args) != 2 {
		return errors.New("a role needs a directory and a number of nodes")
	}
	count, err := strconv.Atoi(args[1])
	if err != nil {
		return fmt.Errorf("read the number of nodes: %w", err)
	}
	h := &host{dir: args[0], role: role}
	switch role {
	case controlRole:
		err = h.serveControlPlane()
	case ownerRole:
		cpus := int64(0)
		if count == 0 {
			cpus = cpusPerNode
		}
		err = h.start(0, 1, cpus)
	default:
		err = h.start(1, count, cpusPerNode)
	}
	if err != nil {
		return fmt.Errorf("start %s: %w", role, err)
	}
	for before, period := time.Duration(0), 0; ; period++ {
		if err := startProfile(fmt.Sprintf("%s-%d-%d.pprof", role, count, period)); err != nil {
			return err
		}
		var r syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &r); err != nil {
			return fmt.Errorf("read the CPU time: %w", err)
		}
		u, total := h.takeUsage(), time.Duration(r.Utime.Nano()+r.Stime.Nano())
		u.CPU, before = total-before, total
		if err := json.NewEncoder(os.Stdout).Encode(u); err != nil {
			return err
		}
		if err := h.answerUntilTaken(); errors.Is(err, io.EOF) {
			return nil // The exit stops all goroutines of the role.
		} else if err != nil {
			return err
		}
	}
}

// answerUntilTaken answers requests until it reads takeRequest.
func (h *host) answerUntilTaken() error {
	for request := make([]byte, 1); ; {
		if _, err := os.Stdin.Read(request); err != nil || request[0] == takeRequest {
			return err
		}
		u := h.counts()
		switch request[0] {
		case stopRequest:
			h.stopped++
			h.nodes[nodeID(h.stopped)].stop()
		case breakRequest:
			h.traffic.breakWatches()
		case memoryRequest:
			var m runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&m)
			u.Memory = m.HeapAlloc + m.StackInuse
		}
		if err := json.NewEncoder(os.Stdout).Encode(u); err != nil {
			return err
		}
	}
}

// profilesVariable names a directory. Each process writes a CPU profile there for each period between two requests for
// its usage.
const profilesVariable = "MOBULA_SIMULATION_PROFILES"

// startProfile finishes the current CPU profile and starts another, if profiles are wanted.
func startProfile(name string) error {
	dir := os.Getenv(profilesVariable)
	if dir == "" {
		return nil
	}
	pprof.StopCPUProfile()
	f, err := os.Create(filepath.Join(dir, name))
	if err != nil {
		return fmt.Errorf("start a profile: %w", err)
	}
	return pprof.StartCPUProfile(f)
}

// child is the process of a role.
type child struct {
	requests io.Writer
	answers  *json.Decoder
}

// cluster is the three processes of a simulation, and the driver's session.
type cluster struct {
	nodes                     int
	control, owner, executors child
	driver                    *session
	dir                       string
	records                   mobulav1.ControlPlaneServiceClient
	started                   measurement // what the start of the nodes has used
}

// withCluster starts a cluster with a number of executor nodes, calls use, and stops the cluster.
func withCluster(ctx context.Context, nodes int, use func(*cluster) error) (err error) {
	dir, err := os.MkdirTemp("", "mobula-simulation-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	c := &cluster{dir: dir, nodes: nodes}
	var started []*exec.Cmd
	defer func() {
		for _, cmd := range started {
			_ = cmd.Process.Kill() // It may have exited.
		}
		for _, cmd := range started {
			_ = cmd.Wait() // It reports the kill.
		}
	}()
	began := time.Now()
	for _, role := range []struct {
		name string
		*child
		used *usage
	}{
		{controlRole, &c.control, &c.started.control},
		{ownerRole, &c.owner, &c.started.owner},
		{executorsRole, &c.executors, &c.started.executors},
	} {
		cmd, err := role.start(ctx, role.name, dir, nodes)
		if err != nil {
			return fmt.Errorf("start %s: %w", role.name, err)
		}
		started = append(started, cmd)
		if err := role.answers.Decode(role.used); err != nil {
			return fmt.Errorf("wait for %s: %w", role.name, err)
		}
	}
	c.started.elapsed = time.Since(began)
	if err := errors.Join(c.awaitQuiet(), c.take(&c.started)); err != nil {
		return err
	}
	conn, err := grpc.NewClient("unix:"+filepath.Join(dir, controlRole),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithUserAgent(observer))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	c.records = mobulav1.NewControlPlaneServiceClient(conn)
	if c.driver, err = c.openDriver(ctx); err != nil {
		return err
	}
	defer c.driver.close()
	return use(c)
}

// openDriver starts a job on the owner. The caller must close the session.
func (c *cluster) openDriver(ctx context.Context) (*session, error) {
	nc, err := new(net.Dialer).DialContext(ctx, "unix", filepath.Join(c.dir, driverSocket))
	if err != nil {
		return nil, err
	}
	s, err := openSession(nc,
		&mobulav1.Hello{Role: mobulav1.Role_ROLE_DRIVER, Secret: []byte(driverSecret), Program: "simulation"})
	if err == nil {
		go s.read(nil)
	}
	return s, err
}

// start starts this program in a role.
func (c *child) start(ctx context.Context, role, dir string, nodes int) (*exec.Cmd, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, self, dir, strconv.Itoa(nodes))
	cmd.Env, cmd.Stderr = append(os.Environ(), roleVariable+"="+role), os.Stderr
	if c.requests, err = cmd.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	c.answers = json.NewDecoder(out)
	err = cmd.Start()
	return cmd, err
}

// ask reads what the process has used since it was last asked.
func (c *child) ask(u *usage) error { return c.request(takeRequest, u) }

// peek reads only the counts, and does not reset them.
func (c *child) peek(u *usage) error { return c.request(peekRequest, u) }

// stopNextNode stops the running node with the lowest number.
func (c *child) stopNextNode() error { return c.request(stopRequest, new(usage)) }

func (c *child) request(kind byte, u *usage) error {
	if _, err := c.requests.Write([]byte{kind}); err != nil {
		return err
	}
	return c.answers.Decode(u)
}

// measurement is what some work has used.
type measurement struct {
	elapsed                   time.Duration
	control, owner, executors usage
}

// add adds the CPU time and the counts of another period.
func (u *usage) add(other usage) {
	u.CPU, u.Held, u.HeldMax = u.CPU+other.CPU, u.Held+other.Held, max(u.HeldMax, other.HeldMax)
	u.Commands, u.Reads, u.NodesUsed = u.Commands+other.Commands, u.Reads+other.Reads, max(u.NodesUsed, other.NodesUsed)
	u.Records, u.Bytes, u.Watches = u.Records+other.Records, u.Bytes+other.Bytes, u.Watches+other.Watches
}

// add adds another period.
func (m *measurement) add(other measurement) {
	m.elapsed += other.elapsed
	m.control.add(other.control)
	m.owner.add(other.owner)
	m.executors.add(other.executors)
}

// take adds what the processes have used since they were last asked.
func (c *cluster) take(m *measurement) error {
	var u measurement
	err := errors.Join(c.control.ask(&u.control), c.owner.ask(&u.owner), c.executors.ask(&u.executors))
	m.add(u)
	return err
}

// measure returns what the cluster uses while work runs.
func (c *cluster) measure(work func() error) (m measurement, err error) {
	if err := c.take(new(measurement)); err != nil {
		return m, err
	}
	start := time.Now()
	if err := work(); err != nil {
		return m, err
	}
	m.elapsed = time.Since(start)
	err = c.take(&m)
	return m, err
}

// quietTime is how long nothing but heartbeats must pass between the nodes and the control plane before the nodes count
// as done.
const quietTime = 2 * heartbeatInterval

// awaitQuiet returns when the nodes have finished their work in the background.
func (c *cluster) awaitQuiet() error {
	for before := [4]int64{-1}; ; time.Sleep(quietTime) {
		var control, executors usage
		err := errors.Join(c.control.peek(&control), c.executors.peek(&executors))
		now := [4]int64{control.Reads, control.Commands, executors.Records, executors.Watches}
		if err != nil || now == before {
			return err
		}
		before = now
	}
}

// measureUntilQuiet is like measure, but the usage includes what the nodes do in the background after work has
// returned.
func (c *cluster) measureUntilQuiet(work func() error) (measurement, error) {
	var elapsed time.Duration
	m, err := c.measure(func() error {
		start := time.Now()
		if err := work(); err != nil {
			return err
		}
		elapsed = time.Since(start)
		return c.awaitQuiet()
	})
	m.elapsed = elapsed
	return m, err
}

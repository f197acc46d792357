package autoscaler

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	clusterv1 "github.com/mobula-dev/mobula/gen/mobula/cluster/v1"
	"github.com/mobula-dev/mobula/services/autoscaler/decision"
)

const (
	// tokenVariable passes the join token to "mobula join". A command line would show it to other users.
	tokenVariable = "MOBULA_JOIN_TOKEN"
	// ticketReuse is how long a token is given to new instances. A cluster has at most 1,000 valid tokens.
	ticketReuse = 10 * time.Minute
	// preemptionDrain is how long a node drains after SIGTERM. The shortest common notice of a preemption is 30
	// seconds.
	preemptionDrain = "25s"
	// tailBytes is how much of a program's output is searched for the reason of its failure.
	tailBytes = 400
)

// ErrNotAServer says that the autoscaler is connected to a node that cannot let others join.
var ErrNotAServer = errors.New(
	`the node is not a server of a cluster: run the autoscaler beside "mobula up --listen" or "ray start --head"`,
)

// errOtherCluster says that the instances of a state directory may be working in another cluster.
var errOtherCluster = errors.New(
	"give each cluster its own state_dir, or add --adopt-state if no other cluster needs these instances",
)

// CheckServer returns ErrNotAServer unless a node can create the tokens that the providers of a File need.
func CheckServer(ctx context.Context, conn grpc.ClientConnInterface) error {
	_, err := clusterv1.NewAccessServiceClient(conn).ListTokens(ctx, new(clusterv1.ListTokensRequest))
	if status.Code(err) == codes.Unimplemented {
		return ErrNotAServer
	}
	return nil // The autoscaler waits for a cluster that has no leader.
}

// launcher is what the providers of a File share: they record instances in a ledger, and each instance runs "mobula
// join".
type launcher struct {
	file    *File
	ledger  *ledger
	program string
	tickets *tickets
	// launching has the names of the instances whose launch is under way.
	launching sync.Map
}

// ticket is what a node needs to join.
type ticket struct {
	servers, token string
	id             string // of the token
	renewAt        time.Time
}

// tickets creates join tokens. It is safe for concurrent use.
type tickets struct {
	dial    Dial
	current atomic.Pointer[ticket]
}

// last returns the latest ticket, or the zero value.
func (t *tickets) last() ticket {
	if current := t.current.Load(); current != nil {
		return *current
	}
	return ticket{}
}

// get returns a ticket that stays valid for a time. It reuses the last one while the cluster knows it, which a new
// cluster does not.
func (t *tickets) get(ctx context.Context, valid time.Duration) (ticket, error) {
	cluster, last := &link{dial: t.dial}, t.last()
	defer cluster.close()
	err := cluster.call(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		access := clusterv1.NewAccessServiceClient(conn)
		known, err := access.ListTokens(ctx, new(clusterv1.ListTokensRequest))
		if err != nil {
			return err
		}
		isFresh := time.Now().Before(last.renewAt)
		isKnown := slices.ContainsFunc(known.GetTokens(), func(k *clusterv1.TokenInfo) bool {
			return k.GetId() == last.id
		})
		if isFresh && isKnown {
			return nil
		}
		created, err := access.CreateToken(ctx, &clusterv1.CreateTokenRequest{LifetimeNs: int64(valid + ticketReuse)})
		if err != nil {
			return err
		}
		last = ticket{
			servers: strings.Join(created.GetServers(), ","),
			token:   created.GetToken(),
			id:      created.GetInfo().GetId(),
			renewAt: time.Now().Add(ticketReuse),
		}
		t.current.Store(&last)
		return nil
	})
	if err != nil {
		return ticket{}, fmt.Errorf("create a join token: %w", err)
	}
	return last, nil
}

// describe returns the description of a provider of the file.
func (l *launcher) describe(interval time.Duration) Description {
	host, _ := os.Hostname() // Without it, the directory alone identifies the autoscaler.
	return Description{Kind: l.file.Provider, ID: host + ":" + l.ledger.dir, Interval: interval, Background: true}
}

// bind implements clusterBinder. A ledger without a cluster belongs to the cluster in which one of its instances has a
// node.
func (l *launcher) bind(cluster string, o decision.Observation, force bool) error {
	recorded := l.ledger.cluster()
	if recorded == cluster {
		return nil
	}
	mayRun := func(in decision.Instance) bool { return in.Ended == "" }
	hasJoined := func(in decision.Instance) bool {
		return slices.ContainsFunc(o.Nodes, func(n decision.Node) bool { return n.Instance == in.Name })
	}
	switch {
	case force || !slices.ContainsFunc(o.Instances, mayRun):
	case recorded != "":
		return fmt.Errorf("the state directory %s has instances of cluster %s, and this is cluster %s: %w",
			l.ledger.dir, recorded, cluster, errOtherCluster)
	case !slices.ContainsFunc(o.Instances, hasJoined):
		return fmt.Errorf(
			"the state directory %s records no cluster, and none of its instances has joined this cluster: %w",
			l.ledger.dir, errOtherCluster,
		)
	}
	return l.ledger.setCluster(cluster)
}

// inventory lists the ledger. ended says why an instance whose launch has succeeded can no longer run a node, or
// returns "".
func (l *launcher) inventory(ended func(entry) string) Inventory {
	inventory := Inventory{StartingMax: int(l.file.MaxStarting)}
	for _, g := range l.file.Groups {
		inventory.Groups = append(inventory.Groups, g.declared)
	}
	for _, e := range l.ledger.entries() {
		instance := decision.Instance{Name: e.Name, Group: e.Group, Ended: e.Failure}
		if _, launching := l.launching.Load(e.Name); instance.Ended == "" && !launching {
			instance.Ended = ended(e)
		}
		inventory.Instances = append(inventory.Instances, instance)
	}
	return inventory
}

// launch records new instances, and calls start for each, concurrently. start may change the entry.
func (l *launcher) launch(
	ctx context.Context, group string, count int, nodeDir string, start func(*entry, *fileGroup, ticket) error,
) error {
	longest := int64(0)
	for _, g := range l.file.Groups {
		longest = max(longest, g.declared.StartTimeout)
	}
	t, err := l.tickets.get(ctx, time.Duration(longest)+ticketReuse)
	if err != nil {
		return err
	}
	return launchEach(count, func() error {
		e := entry{
			Name:     "mobula-" + group + "-" + strings.ToLower(rand.Text()[:8]),
			Group:    group,
			Launched: time.Now(),
			NodeDir:  nodeDir,
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		l.launching.Store(e.Name, nil)
		defer l.launching.Delete(e.Name)
		if err := l.ledger.put(e); err != nil {
			return err
		}
		err := start(&e, l.file.group(group), t)
		if err != nil {
			e.Failure = shorten(strings.ReplaceAll(err.Error(), t.token, "…"), textMax)
			err = errors.New(e.Failure)
		}
		e.Launched = time.Now()
		return errors.Join(err, l.ledger.put(e))
	})
}

// joinCommand returns the command that runs the node of an instance.
func (l *launcher) joinCommand(e *entry, g *fileGroup, t ticket) []string {
	args := []string{
		l.program, "join", t.servers, "--dir=" + filepath.Join(e.NodeDir, e.Name), "--cpus=" + formatNumber(*g.CPUs),
		"--gpus=" + strconv.Itoa(int(g.GPUs)),
		"--drain-timeout=" + preemptionDrain, "--labels=" + instanceLabel + "=" + e.Name,
		// The autoscaler replaces a lost node, and an instance must not outlast its cluster.
		"--labels=" + groupLabel + "=" + g.Name, "--rejoin-timeout=0",
	}
	if bytes := g.declared.Resources["memory"]; bytes > 0 {
		args = append(args, "--memory="+strconv.FormatInt(bytes, 10))
	}
	for _, name := range slices.Sorted(maps.Keys(g.Resources)) {
		args = append(args, "--resource="+name+"="+formatNumber(g.Resources[name]))
	}
	for _, name := range slices.Sorted(maps.Keys(g.Labels)) {
		args = append(args, "--labels="+name+"="+g.Labels[name])
	}
	return append(args, g.Flags...)
}

func formatNumber(n float64) string { return strconv.FormatFloat(n, 'f', -1, 64) }

// tailOf returns the last lines of a file as one line, after a colon. It returns nothing if there are none.
func tailOf(f *os.File) string {
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return ""
	}
	tail := make([]byte, min(size, tailBytes))
	n, _ := f.ReadAt(tail, size-int64(len(tail))) // What could be read is enough.
	text := string(tail[:n])
	// The first line is incomplete, and may be the end of a token that can no longer be recognized.
	if size > tailBytes {
		if _, rest, _ := strings.Cut(text, "\n"); strings.TrimSpace(rest) != "" {
			text = rest
		} else {
			_, text, _ = strings.Cut(text, " ")
		}
	}
	if text = strings.Join(strings.Fields(text), " "); text == "" {
		return ""
	}
	return ": " + text
}

package peers

import (
	"os"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/distribution"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/artifact"
	"github.com/mobula-dev/mobula/nodemanager/system/channel"
)

// Server accepts the links that peers open. It brings their jobs to this node, and copies the programs of those
// jobs. It implements execution.PeerHandshake, and has no state.
type Server struct {
	*kernel.Shared
	artifacts *artifact.Cache
	files     *distribution.FileReader
	jobs      *kernel.JobTable
	drainer   *execution.Drainer
	sessions  *execution.SessionServer
	follower  *JobFollower
	links     *Links
}

// ServeChannel serves a link that a peer has opened, until it closes.
func (sv *Server) ServeChannel(ch *channel.Channel) {
	l := NewLink(ch.Peer(), nil)
	useChannel(l, ch)
	if err := sv.sessions.ServePeer(ch, l, sv); err != nil {
		sv.Log.Debug("a link was not opened", "node", l.Node, "error", err)
	}
}

// Prepare does what must precede the answer to a peer's Hello. It returns the job's program, or nil, and runs
// without the lock.
func (sv *Server) Prepare(l *kernel.Link, h *mobulav1.Hello) (*os.File, error) {
	jid, err := id.FromBytes[id.Job](h.GetJobId())
	if err != nil {
		return nil, kernel.Refuse(mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, "", "%v", err)
	}
	if err := sv.links.awaitPredecessors(sv.Ctx, jid, l.Node); err != nil || !copiesProgramAtOnce(h) {
		return nil, err
	}
	return sv.fetchProgram(l, h)
}

// Attach attaches a peer's session to its job, and creates the job if it is new to this node.
func (sv *Server) Attach(s *kernel.Session, h *mobulav1.Hello, executable *os.File) error {
	l, jid, from := s.Link, id.Job(h.GetJobId()), driverNodeOf(h)
	acceptHello(l, h)
	j := sv.jobs.Get(jid)
	err := sv.links.checkChannel(l)
	switch {
	case err != nil:
	case jid == id.Job{}:
		sv.links.attachNodeLink(s, l)
		return nil
	case j != nil && acceptsLink(j, h, from.Node == sv.ID):
		j.ReceiveProgram(executable)
		sv.addLink(s, j, h)
		return nil
	case h.GetReplacesHome():
		err = kernel.Refuse(mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, "", "job %v has ended", jid)
	case j != nil:
		err = kernel.Refuse(mobulav1.ErrorKind_ERROR_KIND_ALREADY_EXISTS, "", "job %v already exists on this node", jid)
	default:
		j, err = sv.jobs.CreateRemote(h, executable)
	}
	if err != nil {
		_ = executable.Close() // The file is read-only, and may be nil.
		return err
	}
	j.JoinOver(jid, l, s)
	j.JoinForCalls(h)
	if from.Node != sv.ID {
		j.LearnDriverNode(from)
	}
	sv.jobs.Add(j)
	sv.links.attach(s, l, j)
	return nil
}

// Welcomed is called once the Welcome is on its way to a peer, so that other frames may follow.
func (sv *Server) Welcomed(l *kernel.Link, h *mobulav1.Hello) {
	// The peer must not forward tasks over its new link, or calls if this node is about to leave.
	if !sv.jobs.AcceptsJobs() {
		sv.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_VACANCY, sv.drainer.Notice())
	}
	sv.follower.onLinkOpened(l)
	if driverNodeOf(h).Node == sv.ID { // If the job is remote here, its driver has exited.
		sv.follower.OnDriverExited(l.Job)
	}
}

// addLink attaches a peer's session to a job that is already on this node.
func (sv *Server) addLink(s *kernel.Session, j *kernel.Job, h *mobulav1.Hello) {
	l, from := s.Link, driverNodeOf(h)
	if j.DriverLink != nil && !j.DriverNode.Known() && from.Known() && from.Node != sv.ID {
		j.LearnDriverNode(from)
	}
	j.AddLink(l)
	sv.links.attach(s, l, j)
	if !h.GetForCalls() && !h.GetLacksExecutable() {
		j.ExpectWorkOver(l)
	}
}

package service

import (
	"os"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/channel"
)

// serveChannel serves a link that a peer has opened, until it closes.
func (ss *sessionServer) serveChannel(ch *channel.Channel) {
	l := newLink(ch.Peer(), nil)
	l.useChannel(ch)
	if err := ss.receive(ch, &session{link: l}); err != nil {
		ss.log.Debug("a link was not opened", "node", l.node, "error", err)
	}
}

// prepareLink does what must precede the answer to a peer's Hello. It returns the job's program, or nil, and runs
// without the lock.
func (ss *sessionServer) prepareLink(l *link, h *mobulav1.Hello) (*os.File, error) {
	jid, err := id.FromBytes[id.Job](h.GetJobId())
	if err != nil {
		return nil, refuse(mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, "", "%v", err)
	}
	if err := ss.peers.awaitPredecessors(ss.ctx, jid, l.node); err != nil || !copiesProgramAtOnce(h) {
		return nil, err
	}
	return ss.fetchProgram(l, h)
}

// openRemoteJob attaches a peer's session to its job, and creates the job if it is new to this node.
func (ss *sessionServer) openRemoteJob(s *session, h *mobulav1.Hello, executable *os.File) error {
	l, jid, from := s.link, id.Job(h.GetJobId()), driverNodeOf(h)
	l.onHello(h)
	j := ss.jobs.get(jid)
	err := ss.peers.checkChannel(l)
	switch {
	case err != nil:
	case jid == id.Job{}:
		ss.peers.attachNodeLink(s, l)
		return nil
	case j != nil && j.acceptsLink(h, from.node == ss.id):
		j.receiveProgram(executable)
		ss.addLink(s, j, h)
		return nil
	case h.GetReplacesHome():
		err = refuse(mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, "", "job %v has ended", jid)
	case j != nil:
		err = refuse(mobulav1.ErrorKind_ERROR_KIND_ALREADY_EXISTS, "", "job %v already exists on this node", jid)
	default:
		j, err = ss.jobs.createRemote(h, executable)
	}
	if err != nil {
		_ = executable.Close() // The file is read-only, and may be nil.
		return err
	}
	j.joinOver(jid, l, s)
	j.joinForCalls(h)
	if from.node != ss.id {
		j.learnDriverNode(from)
	}
	ss.jobs.add(j)
	ss.peers.attach(s, l, j)
	return nil
}

// onLinkWelcomed is called once the Welcome is on its way to a peer, so that other frames may follow.
func (ss *sessionServer) onLinkWelcomed(l *link, h *mobulav1.Hello) {
	ss.follower.onLinkOpened(l)
	if driverNodeOf(h).node == ss.id { // If the job is remote here, its driver has exited.
		ss.follower.onDriverExited(l.job)
	}
}

// addLink attaches a peer's session to a job that is already on this node.
func (ss *sessionServer) addLink(s *session, j *job, h *mobulav1.Hello) {
	l, from := s.link, driverNodeOf(h)
	if j.driverLink != nil && !j.driverNode.known() && from.known() && from.node != ss.id {
		j.learnDriverNode(from)
	}
	j.addLink(l)
	ss.peers.attach(s, l, j)
	if !h.GetForCalls() && !h.GetLacksExecutable() {
		j.expectWorkOver(l)
	}
}

package service

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync/atomic"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/internal/spelling"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/ownertransfer"
	"github.com/mobula-dev/mobula/nodemanager/peerref"
	"github.com/mobula-dev/mobula/nodemanager/reconstruction"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// job is the work of one driver, as far as this node takes part in it. Each component that keeps data for a job has its
// own field.
type job struct {
	lifecycle.Job
	id        id.Job
	namespace string
	program   string
	language  mobulav1.Language
	started   int64 // wall clock, in Unix nanoseconds
	ownsNode  bool  // the node exits when the job ends
	sched     *scheduler.Job

	driver     *session   // nil after the driver has exited; the session of driverLink if the driver is on another node
	driverLink *link      // leads to the driver's node, possibly through other nodes; nil on the driver's node
	driverNode driverNode // the driver's node, if that is another node
	links      []*link    // the links to all nodes that take part in the job

	code      jobCode
	budget    jobBudget
	workers   jobWorkers
	templates jobTemplates
	spillback jobSpillback
	lineage   jobLineage
	warned    map[string]bool // the demands about which the driver has been warned
}

// jobCode describes the program of a job.
type jobCode struct {
	executable *os.File          // Go workers are started from this file
	absent     *absentProgram    // set until this node copies the executable
	path       string            // the path of the executable, on systems that cannot pass a descriptor
	digest     func() []byte     // the hash by which other nodes know the executable; computed on first use
	digests    map[string]string // the results of codedigest.Program; see needDigest
	functions  map[string]uint64 // the fingerprints of the functions that the driver's stubs call, by name
	schemas    keptSchemas
	shipped    shippedCode
}

// jobBudget counts what a job has queued on this node. While the budget is used up, only its workers get credit, from a
// reserve.
type jobBudget struct {
	bytes         uint64 // the size of task specs and inline values
	values        uint64 // the part of bytes that is inline values
	overflowing   int    // the inline values that were moved to the object store, or are queued for that
	tasks         int    // unfinished tasks
	forwardedHere int    // the unfinished tasks that other nodes have forwarded to this node
	maxTasks      int
	priority      int32      // the job's priority in the scheduler
	starved       []*session // drivers and peers that wait for room in the budget

	starvedWorkers []*session // workers that wait for room in the reserve
	progress       jobProgress
}

// jobProgress counts the events by which limitWarner tells a series of short waits from one long wait.
type jobProgress struct {
	moved  uint64 // the inline values that were moved to the object store
	grants uint64 // the requests and pulls that have got room in the object store
}

// jobWorkers says how the workers of a job are started.
type jobWorkers struct {
	args         []string
	host         jobHost
	dir          string // driverDir, or "" if the job comes from another node and this node cannot use that directory
	driverDir    string // the driver's working directory, which may not exist on this node
	env          map[string]string
	envs         map[string]map[string]string // the variables that templates add to env, by environment key
	environments map[string]*environment      // the runtime environments that must be set up, by the same keys
	launchError  error                        // why the latest attempt to create a process failed, or nil
	prestarted   bool                         // the job's first task has caused more workers to start
	preloaded    bool                         // a task has succeeded, so preloading no longer delays the first result
	plainStarts  int                          // how many workers were started without waiting for imports
	// Since limitWarner's last look, a peer has asked for capacity at the limit on workers.
	peerWaits bool

	driverDirMissing atomic.Bool // the result of checkDriverDir, which is written without the node's lock
}

// jobTemplates indexes the templates of a job.
type jobTemplates struct {
	byKey    map[string]*template
	byNumber map[uint32]*template
}

// jobSpillback is what a job knows about other nodes that could run its tasks.
type jobSpillback struct {
	selection  nodeSelection
	spread     spreadState
	cycles     jobCycles
	reconnects bool // the driver reconnects, so the job may open links to draining nodes
	onlyCalls  bool // the job has come to this node only to call actors
	nodeLinks  bool // see job.isNodeJob
}

// jobLineage is what a job keeps in order to reconstruct lost objects.
type jobLineage struct {
	reconstruction.Job
	records ownertransfer.Records
	// postponed has the objects that are held by peers and have no record yet, by the pending object that their specs
	// name.
	postponed map[*ownership.Object]map[*ownership.Object]bool
}

// String names the job for people.
func (j *job) String() string { return j.id.String() }

// transient reports whether the node remembers nothing of the job after its end. That is so for the supervisor of a
// submission, because the submission has a record of its own, and a burst of supervisors would displace the history of
// the users' jobs.
func (j *job) transient() bool { return strings.HasPrefix(j.namespace, keyspace.Supervisors) }

// charge adds the size of a spec to the job's budget.
func (j *job) charge(n int) { j.budget.bytes += uint64(n) }

// refund reverses charge.
func (j *job) refund(n int) { j.budget.bytes -= uint64(n) }

// chargeValue is charge for an inline value.
func (j *job) chargeValue(n int) {
	j.charge(n)
	j.budget.values += uint64(n)
}

// refundValue reverses chargeValue.
func (j *job) refundValue(n int) {
	j.refund(n)
	j.budget.values -= uint64(n)
}

// count adds by to the number of unfinished tasks.
func (j *job) count(t *task, by int) {
	j.budget.tasks += by
	if t.forwardedHere() {
		j.budget.forwardedHere += by
	}
}

// full reports whether the job's budget is used up.
func (j *job) full() bool { return j.budget.bytes >= j.MaxBytes || j.budget.tasks >= j.budget.maxTasks }

// reserveFull reports whether the reserve for the job's workers is used up too. Queued tasks may wait for a running
// task, which must therefore be able to put and to submit. The reserve is a second budget, so that values move to the
// store before they fill it. It begins above the credit with which the driver can exceed the first budget.
func (j *job) reserveFull() bool {
	return j.budget.bytes >= 2*j.MaxBytes+creditWindow || j.budget.tasks >= j.budget.maxTasksWithReserve()
}

// maxTasksWithReserve returns the number of unfinished tasks at which workers get no credit.
func (b *jobBudget) maxTasksWithReserve() int { return 2*b.maxTasks + b.frameWindow() }

// notServed says why the job's workers cannot run a template's function. It returns "" if they can.
func (j *job) notServed(t *template) string {
	if t.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD && t.frame.GetFingerprint() == 0 {
		return "" // The caller knows only the name of the class. The actor's process checks whether it has the method.
	}
	if t.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD && t.frame.GetContract() != "" {
		return "" // The actor's process compares the signatures, and its error can show both.
	}
	if t.language != j.language {
		return j.unsupportedLanguage(t)
	}
	if t.frame.GetExecutable() != "" { // The function is in another program than the driver's.
		return j.unsupportedLanguage(t)
	}
	if t.language != mobulav1.Language_LANGUAGE_GO {
		return "" // The template carries the code, or the worker imports the function by name.
	}
	fingerprint, ok := j.code.functions[t.name]
	switch {
	case !ok:
		why := fmt.Sprintf("function %s is not known: no generated code registers it in this program; "+
			"run go generate and import its package", t.name)
		if near := spelling.NearestFunction(t.name, slices.Sorted(maps.Keys(j.code.functions))); near != "" {
			why += ", or did you mean " + near + "?"
		}
		return why
	case t.frame.GetFingerprint() != 0 && fingerprint != t.frame.GetFingerprint():
		return fmt.Sprintf(
			"the stub of %s does not match the function that is served: run go generate and build again", t.name,
		)
	default:
		return ""
	}
}

// sortedTemplates returns the templates of a job in the order of their registration.
func (j *job) sortedTemplates() []*template {
	return slices.SortedFunc(maps.Values(j.templates.byKey), func(a, b *template) int {
		return cmp.Compare(a.number, b.number)
	})
}

// chooseID gives a random id to a job that begins on this node.
func (j *job) chooseID() {
	_, _ = rand.Read(j.id[:]) // Read never returns an error.
}

// joinOver makes a new record stand for the job jid of a peer. The link to that peer becomes the driver link.
func (j *job) joinOver(jid id.Job, l *link, s *session) {
	j.id = jid
	j.addLink(l)
	j.reachDriverOver(l, s)
}

// rejoin makes a new record stand for the job jid, which no link has brought to this node. If the driver runs, the job
// is as it would be after the end of its driver link.
func (j *job) rejoin(jid id.Job, driver peerref.Ref, pid int32) {
	if j.id = jid; driver.Known() {
		j.driverNode = driverNode{
			node: driver.Node, address: driver.Address, epoch: driver.Epoch, pid: pid, recorded: true,
		}
		j.driverLink = newLink(driver.Node, j)
	}
}

// hasProgram reports whether a job, which may be nil, can start Go workers on this node.
func (j *job) hasProgram() bool { return j != nil && (j.code.executable != nil || j.code.path != "") }

// registerFunctions records the fingerprints of the functions that the driver's stubs call.
func (j *job) registerFunctions(h *mobulav1.Hello) {
	for _, f := range h.GetFunctions() {
		j.code.functions[f.GetName()] = f.GetFingerprint()
	}
}

// noteSchema counts a schema that this node records for the job.
func (j *job) noteSchema(r *mobulav1.FunctionRecord) {
	kept := &j.code.schemas
	kept.names, kept.bytes = append(kept.names, r.GetName()), kept.bytes+r.SizeVT()
}

// attachDriver gives a new job its driver on this node, and the driver's executable if it has sent one.
func (j *job) attachDriver(s *session, executable *os.File) {
	j.driver, j.code.executable = s, executable
}

// useRemoteProgram gives a new job the executable of a driver on another node, if that driver has one.
func (j *job) useRemoteProgram(executable *os.File) {
	j.code.executable, j.workers.host.away = executable, true
}

// reachDriverOver makes l the driver link. s is the session of that link.
func (j *job) reachDriverOver(l *link, s *session) {
	if j.driverLink = l; !j.Driverless() {
		j.driver = s
	}
}

// learnDriverNode records the driver's node, as a peer has named it.
func (j *job) learnDriverNode(node driverNode) { j.driverNode = node }

// noteStartRecorded notes that this node has recorded the start of a remote job.
func (j *job) noteStartRecorded() { j.driverNode.recorded = true }

// detachDriver notes that the driver has exited.
func (j *job) detachDriver() { j.driver = nil }

// addEnvironment registers a runtime environment that must be set up.
func (j *job) addEnvironment(e *environment) {
	if j.workers.environments == nil {
		j.workers.environments = make(map[string]*environment)
	}
	j.workers.environments[e.key] = e
}

// shrink frees the larger parts of a job that has ended. The records of finished tasks, exited workers and dead actors
// still refer to the job, but do not need those parts.
func (j *job) shrink() {
	j.code.functions, j.code.schemas.names, j.workers.env, j.workers.environments, j.warned = nil, nil, nil, nil, nil
}

// countGrant counts a request or a pull that has got room in the object store.
func (p *jobProgress) countGrant() { p.grants++ }

// notePeerAtLimit notes that a peer has asked for capacity while the node was at its limit on workers.
func (w *jobWorkers) notePeerAtLimit() { w.peerWaits = true }

// forgetWaitingPeers begins the next interval of limitWarner. A peer that still waits asks again.
func (w *jobWorkers) forgetWaitingPeers() { w.peerWaits = false }

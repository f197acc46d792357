// Package keyspace names the namespaces of the keys that nodes keep in the control plane for themselves.
package keyspace

import "strings"

// Prefix begins the namespaces of the nodes and of Mobula's libraries. The keys of a job cannot be in such a namespace.
const Prefix = "mobula.dev/"

const (
	// RestorableActors has the spec of each restorable actor, a mobulav1.DetachedActor, under the actor's id.
	RestorableActors = "mobula.dev/detached"
	// Snapshots has the archives of the directories that restorable actors need, and their large code and
	// arguments.
	Snapshots = "mobula.dev/detached-snapshots"
	// Uploads has a key NAME/ACTOR while a node stores the parts of NAME in Snapshots, and no spec names them yet. The
	// value is that node, a mobulav1.NodeRef.
	Uploads = "mobula.dev/detached-uploads"
	// BackupHolds has the paths of the files of actors that running backups need. A key without a value stands for all
	// files.
	BackupHolds = "mobula.dev/backup-holds"
	// DetachedGroups is where version 0.2.0 and earlier have kept detached placement groups. The control plane converts
	// its keys into records.
	DetachedGroups = "mobula.dev/detached-groups"
	// Fences is where version 0.2.0 and earlier have kept the requests to stop the actors of a lost link.
	Fences = "mobula.dev/fences"
	// GroupNames is where version 0.2.0 and earlier have kept the names of placement groups. The control plane deletes
	// its keys.
	GroupNames = "mobula.dev/groups"
	// JoinTokens has the tokens with which machines join the cluster.
	JoinTokens = "mobula.dev/join-tokens"
	// Submissions has the record of each submission, under its id.
	Submissions = "mobula.dev/submissions"
	// SubmissionPackages has the uploaded packages of the unfinished submissions that another node can take over.
	SubmissionPackages = "mobula.dev/submission-packages"
	// SubmissionOrigin has one key, which is older than the submissions that this cluster may take over.
	SubmissionOrigin = "mobula.dev/submission-origin"
	// APITokens has the tokens of the HTTP API, under the hashes of their secrets.
	APITokens = "mobula.dev/api-tokens"
	// AutoscalerStatus has the latest report of the autoscaler, a mobulav1.AutoscalerStatus.
	AutoscalerStatus = "mobula.dev/autoscaler-status"
	// Autoscaler has the users' request for resources, which clients may write.
	Autoscaler = "mobula.dev/autoscaler"
)

// NextSpec is the suffix, after an actor's id, of the key in RestorableActors that has the actor's replacement spec.
const NextSpec = ".next"

// Supervisors begins the namespace of the job that supervises a submission. The submission's id follows it.
const Supervisors = Submissions + "/"

// Serve is the namespace of Serve's keys, and of the jobs of its proxies and commands.
const Serve = "mobula.dev/serve"

// IsReserved reports whether a namespace belongs to the nodes or to a library. A job in such a namespace is one of
// Mobula's own.
func IsReserved(namespace string) bool { return strings.HasPrefix(namespace, Prefix) }

// IsInternal reports whether a namespace belongs to the nodes, so that no client may use it.
func IsInternal(namespace string) bool {
	switch namespace {
	case RestorableActors, Snapshots, Uploads, DetachedGroups, Fences, GroupNames, JoinTokens, Submissions,
		SubmissionPackages, SubmissionOrigin, APITokens, AutoscalerStatus, BackupHolds:
		return true
	default:
		return false
	}
}

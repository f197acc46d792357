// Package keyspace names the namespaces of the keys that nodes keep in the control plane for themselves.
package keyspace

const (
	// DurableActors has the spec of each durable actor, a mobulav1.DetachedActor, under the actor's id.
	DurableActors = "mobula.dev/detached"
	// Snapshots has the archives of the directories that durable actors need.
	Snapshots = "mobula.dev/detached-snapshots"
	// DetachedGroups has the record of each detached placement group, a mobulav1.DetachedGroup, under the group's id.
	DetachedGroups = "mobula.dev/detached-groups"
	// Fences has the requests to stop the actors of a lost link.
	Fences = "mobula.dev/fences"
)

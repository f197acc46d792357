// Package objectpull decides from which node the bytes of a stored value are pulled. Package transfer copies them.
//
// A node that holds an object at a peer calls that peer its upstream. The upstream of a borrower leads to the owner,
// and the upstream of the owner is the node that keeps the primary copy. These holds keep the primary copy alive. All
// other copies may be freed at any time, so the list of copies is only a hint, and a reader whose source fails asks
// again.
//
// A node has one Object for a value that it pulls, or about which other nodes ask it. The Object lists the copies of
// the nodes that have asked, including the copies that are still being received. It sends each reader to one of those
// copies, or to the origin, which is the source that its own upstream has named. It chooses the source from which the
// value would arrive first (choice.go). All objects of a node share a Load, which knows how busy each source is. The
// readers report their rates to it, and it moves them away from a slow node (demotion.go). ADR 74 has the reasons.
//
// The package is a pure state machine. Its methods are events, and they return the effects that the caller must
// perform. There is one caller, which holds the node's lock. Every change of state goes through the table in
// transitions.go, and Check verifies the invariants.
//
// The states of an Object. Every state leads to Local when the bytes arrive, and to Closed when the value is freed or
// lost:
//
//	          a request has no source            the upstream answers
//	Unlocated ───────────────────────► Asking ────────────────────────► Located
//	                                     ▲ ◄──────────────────────────── │ ▲
//	                                     │     the origin has failed     │ │ the copy is kept
//	                                     │                               ▼ │
//	                                     └─── the upstream is lost ────► Moving
//
// The states of the node's own pull:
//
//	Idle ──► Waiting ◄──► Receiving ──► Idle
package objectpull

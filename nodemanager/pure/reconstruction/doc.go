// Package reconstruction makes the decisions of lineage reconstruction: which tasks can run again if their results are
// lost, and what happens to a lost result.
//
// A large result stays on the node that computed it until it is needed elsewhere, so it is lost with that node. The
// task's owner therefore retains the task's lineage, which is its spec and its arguments, for as long as one of its
// results is remote. If such a result is lost, the owner submits the task again. That run is called a reconstruction.
//
// The package is a pure state machine. Its methods are events, and they return what the caller must do. There is one
// caller, which holds the node's lock. Every change of state goes through the table in transitions.go, and CheckJob
// verifies the invariants.
//
// The states of a Task:
//
//	             a run finishes with a remote result              a result is lost
//	Untracked ───────────────────────────────────────► Retained ──────────────────► Due
//	    ▲     ◄───────────────────────────────────────    ▲                         │ ▲
//	    │                no result is remote              │ the reconstruction      │ │ another result
//	    │ the reconstruction                              │ finishes       Resubmit ▼ │ is lost
//	    │ finishes              no result is remote       └──────────────── Reconstructing
//	Released ◄─────────────────────────────────────────────────────────────────────┘
//
// The states of an Item of a stream. An item cannot be computed alone, so a lost item waits until a run of its stream
// yields it again:
//
//	Untracked ◄──► Remote ◄──► Awaited ──► Untracked
//
// An Actor is Untracked, or SpecRetained while it is dead and a replacement actor may have to repeat its calls.
package reconstruction

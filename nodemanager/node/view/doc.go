// Package view answers the operators of one node, and warns drivers about work that waits.
//
// [Lister], [Reporter] and [Inspector] describe the node to package stateapi. [Explainer] says why work waits, and
// finds deadlocks. [LimitWarner] reports the limits for which work waits. [StatusBoard] keeps the status documents of
// the libraries. [Stopper] stops work at an operator's request.
//
// # Invariants
//
//   - Only [Stopper] changes how work runs. No lower package imports this one.
//   - A scan releases the node's lock after a few records, so that a long list does not delay tasks.
//   - A row outlives the lock, so it shares no mutable memory with a record.
package view

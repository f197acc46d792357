// Package servers tests clusters with several servers as an operator runs them: with the mobula binary, and with real
// faults.
package servers

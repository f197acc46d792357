// Package runtimeenv reads the runtime environment of a job or a task, and applies it to the spec of a worker process.
// It also names the environment variables through which a node tells a worker about its environment.
//
// It has no state, and needs no lock. Package workers runs the setups that an environment needs.
package runtimeenv

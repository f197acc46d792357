// Package manyjobs runs thousands of short jobs on two nodes, and checks that what the nodes keep of finished jobs
// stays within the bounds in docs/reference/limits.md. The test runs only with the flag -jobs, as in make search.
package manyjobs

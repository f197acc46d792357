package scheduler

// Room is how many more tasks of a class another node accepts.
type Room struct {
	// Free is that number. Idle is how many of those tasks the node starts at once.
	Free, Idle int
}

// batchesPerReport is how many batches the tasks of a capacity report make. A report covers SpillbackAfterNs, so by
// default a batch is what a node starts within 100 µs. That is about the CPU time which a frame costs its two nodes.
const batchesPerReport = 100

// InBatches returns the room of a node that has taken some tasks, counting a whole batch as started at once. Very short
// tasks then go to a few nodes in large frames, instead of to many nodes in small frames. It changes nothing for tasks
// of 100 µs or more.
func (r Room) InBatches(taken int) Room {
	r.Idle = max(r.Idle, (r.Free+taken)/batchesPerReport-taken)
	return r
}

// Distribute divides a backlog among nodes, and returns how many tasks each one gets. In their order, the nodes first
// get the tasks that they start at once. They then get equal shares of the rest. So no task waits on one node while
// another is idle, even if the tasks take much longer than the nodes expect.
func Distribute(backlog int, rooms []Room) []int {
	counts := make([]int, len(rooms))
	for i, r := range rooms {
		counts[i] = min(backlog, r.Idle)
		backlog -= counts[i]
	}
	for backlog > 0 {
		open := 0
		for i, r := range rooms {
			if counts[i] < r.Free {
				open++
			}
		}
		if open == 0 {
			break
		}
		share := max(1, backlog/open)
		for i, r := range rooms {
			more := min(share, backlog, r.Free-counts[i])
			counts[i] += more
			backlog -= more
		}
	}
	return counts
}

// Share returns how many tasks of a backlog one node gets when only its room is known. nodes is the number of nodes
// that may get tasks. The node gets the tasks that it starts at once, or an equal share if that is more.
func (r Room) Share(backlog, nodes int) int {
	nodes = max(1, nodes)
	return min(backlog, r.Free, max(r.Idle, (backlog+nodes-1)/nodes))
}

package kernel

// NodeLock lends the node's lock to packages that do not import this one, such as recorder and oom. Each of them
// declares the methods that it needs as an interface.
type NodeLock struct{ loop *Loop }

// Lock takes the node's lock, for work that causes no effects and sends no frames.
func (l NodeLock) Lock() { l.loop.Lock() }

// Unlock releases the node's lock.
func (l NodeLock) Unlock() { l.loop.Unlock() }

// Event runs f under the node's lock, and then applies the effects that f has caused.
func (l NodeLock) Event(f func()) { l.loop.Locked(f) }

// Closing reports whether the node is closing. It needs the node's lock.
func (l NodeLock) Closing() bool { return l.loop.Closing() }

// Go runs f on a goroutine that a closing node waits for. It returns false if the node is closing. It needs the
// node's lock.
func (l NodeLock) Go(f func()) bool { return l.loop.GoBackground(f) }

// Lend returns the node's lock for such a package.
func (lp *Loop) Lend() NodeLock { return NodeLock{lp} }

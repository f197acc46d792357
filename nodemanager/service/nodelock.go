package service

// nodeLock lends the node's lock to the components that are packages of their own. Each package declares the methods
// that it needs as an interface.
type nodeLock struct{ loop *eventLoop }

// Lock takes the node's lock, for work that causes no effects and sends no frames.
func (l nodeLock) Lock() { l.loop.lock() }

// Unlock releases the node's lock.
func (l nodeLock) Unlock() { l.loop.unlock() }

// Event runs f under the node's lock, and then applies the effects that f has caused.
func (l nodeLock) Event(f func()) { l.loop.locked(f) }

// Closing reports whether Node.Close has been called. It needs the node's lock.
func (l nodeLock) Closing() bool { return l.loop.closing() }

// Go runs f on a goroutine that Node.Close waits for. It returns false if the node is closing. It needs the node's
// lock.
func (l nodeLock) Go(f func()) bool { return l.loop.goBackground(f) }

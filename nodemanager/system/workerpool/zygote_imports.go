package workerpool

import (
	"context"
	"strings"
	"time"

	"github.com/mobula-dev/mobula/internal/takeover"
)

// awaitImports waits for the zygote that has Spec.Imports, and returns it. z is the spec's first zygote. The caller's
// claim on z moves to the result. A package whose zygote does not start is left out.
func (p *Pool) awaitImports(ctx context.Context, z *zygote, spec Spec) (*zygote, error) {
	if len(spec.Imports) == 0 {
		return z, nil
	}
	first := zygoteKey(spec)
	for i, name := range spec.Imports {
		key := first + "\x00\x00" + strings.Join(spec.Imports[:i+1], ",")
		next := p.claimImport(z, spec, first, key, name)
		if next == nil {
			continue
		}
		if err := next.await(ctx); err == nil {
			z.release()
			z = next
		} else if ctx.Err() != nil {
			z.release()
			return nil, err
		}
	}
	return z, nil
}

// claimImport claims the zygote that adds a package to those of parent, and starts that zygote if necessary. It returns
// nil if workers must import the package themselves. first and key identify the slots of the spec's first zygote and of
// the result.
func (p *Pool) claimImport(parent *zygote, spec Spec, first, key, name string) *zygote {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || p.zygoteSlots[first] == nil { // The job has finished.
		return nil
	}
	key = p.avoidPreloaded(key, spec)
	n := p.zygoteSlots[key]
	if n == nil {
		n = &zygoteSlot{job: spec.Job, key: key, imports: name}
		p.zygoteSlots[key] = n
	}
	if n.zygote == nil {
		if n.refused || n.loop.wait(time.Now()) > 0 {
			return nil
		}
		p.trimIdleZygotes(spec.Job, true)
		n.zygote = p.newZygote(n)
		n.zygote.parent, n.zygote.hasPreload = parent, parent.hasPreload
		parent.claim()
		spec.TakeoverTimeout = importTimeout
		p.watchers.Add(1)
		go p.runZygote(n, n.zygote, spec)
	}
	n.zygote.claim()
	return n.zygote
}

// launchZygote creates the process of a zygote. If the zygote has a parent, it releases the claim that claimImport made
// on the parent.
func (p *Pool) launchZygote(n *zygoteSlot, z *zygote, spec Spec) (*Process, error) {
	if z.parent == nil {
		return p.exec(context.Background(), spec, takeover.KindZygote)
	}
	defer z.parent.release()
	return p.forkFromZygote(context.Background(), z.parent, spec, n.imports)
}

// starting reports whether the zygote's takeover has neither succeeded nor failed.
func (z *zygote) starting() bool {
	select {
	case <-z.up:
		return false
	default:
		return true
	}
}

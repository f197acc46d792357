package workerpool

import "maps"

// Preload starts the preloaded zygote for workers with this spec, if their first zygote exists and Spec.Preload is set.
// Starting a second worker has the same effect.
func (p *Pool) Preload(spec Spec) {
	spec.localizeAsBefore()
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := p.zygoteSlots[zygoteKey(spec)]; n != nil && n.zygote != nil && !p.closed {
		p.startPreloadedZygote(n, spec)
	}
}

// startPreloadedZygote starts the slot's preloaded zygote, unless one was started before. mu must be held.
func (p *Pool) startPreloadedZygote(n *zygoteSlot, spec Spec) {
	if len(spec.Preload) > 0 && n.preloaded == nil {
		n.preloaded = p.newZygote(n)
		n.preloaded.hasPreload = true
		p.watchers.Add(1)
		go p.runPreloadedZygote(n, n.preloaded, spec)
	}
}

// avoidPreloaded returns the key of the slot that a worker uses instead of the slot with this key. The two differ only
// if the usual slot's zygote has packages that the worker must not have. mu must be held.
func (p *Pool) avoidPreloaded(key string, spec Spec) string {
	if n := p.zygoteSlots[key]; spec.OnlyImports && n != nil && n.zygote != nil && n.zygote.hasPreload {
		return key + "\x00\x00\x00"
	}
	return key
}

// runPreloadedZygote calls runZygote with the environment and timeout of a preloaded zygote.
func (p *Pool) runPreloadedZygote(n *zygoteSlot, z *zygote, spec Spec) {
	env := maps.Clone(spec.Env)
	if env == nil {
		env = make(map[string]string, len(spec.Preload))
	}
	maps.Copy(env, spec.Preload)
	spec.Env, spec.TakeoverTimeout = env, preloadTimeout
	p.runZygote(n, z, spec)
}

// promotePreloaded replaces the first zygote with z, if z is the preloaded zygote and has just become ready. The first
// zygote stays until its workers and pending forks are gone.
func (p *Pool) promotePreloaded(n *zygoteSlot, z *zygote) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n.preloaded != z {
		return
	}
	if p.zygoteSlots[n.key] != n { // The job has finished.
		z.retire()
		return
	}
	if n.zygote != nil {
		n.zygote.retire()
	}
	n.zygote = z
	z.mu.Lock()
	defer z.mu.Unlock()
	z.onIdle()
}

package resource

// Pool holds the resources of a placement group, which are reserved together and divided into bundles. Each bundle has its own Ledger.
// The bundles' resources were taken from the node's Ledger when the pool was reserved. A Pool supplies no resources until Open is
// called.
type Pool struct {
	bundles []*Ledger
	total   Request
	open    bool
}

// NewPool returns a closed pool with the given bundles. If a bundle is invalid, the error is an *Error.
func (s *Set) NewPool(bundles []Request) (*Pool, error) {
	p := &Pool{total: Request{Custom: make(map[string]int64)}}
	for _, b := range bundles {
		if _, err := s.needs(b); err != nil {
			return nil, err
		}
		whole := b
		whole.GPUs = 0 // counted by device, in Open
		l, err := s.NewLedger(whole)
		if err != nil {
			return nil, err
		}
		l.total[GPU] = b.GPUs
		p.bundles = append(p.bundles, l)
		p.total.CPUs += b.CPUs
		p.total.GPUs += b.GPUs
		p.total.Memory += b.Memory
		for name, units := range b.Custom {
			p.total.Custom[name] += units
		}
	}
	if p.total.GPUs > Unit { // bundles share no device unless one device is enough for all
		p.total.GPUs = 0
		for _, b := range bundles {
			p.total.GPUs += (b.GPUs + Unit - 1) / Unit * Unit
		}
	}
	if _, err := s.needs(p.total); err != nil {
		return nil, err
	}
	return p, nil
}

// Total returns the resources that must be taken from the node for all bundles together.
func (p *Pool) Total() Request { return p.total }

// Opened reports whether the pool supplies resources.
func (p *Pool) Opened() bool { return p.open }

// Open makes the pool's resources available. The caller must have taken Total from the node. devices are the GPUs that it got, which are
// assigned to the bundles in order.
func (p *Pool) Open(devices Devices) {
	p.open = true
	indices := devices.Append(nil)
	shared := len(indices) == 1 && p.total.GPUs <= Unit
	for _, l := range p.bundles {
		amount := l.total[GPU]
		l.free[GPU] = amount
		l.devices = make([]int64, MaxDevices)
		for amount > 0 && len(indices) > 0 {
			part := min(amount, Unit)
			l.devices[indices[0]] = part
			amount -= part
			if !shared {
				indices = indices[1:]
			}
		}
	}
}

// Close stops the pool from supplying resources.
func (p *Pool) Close() { p.open = false }

// Bundle returns the ledger of one bundle, or all ledgers if index is -1. It returns nil for an invalid index. The ledgers are not
// copies, and resources must be released to the ledger from which they were acquired.
func (p *Pool) Bundle(index int) []*Ledger {
	switch {
	case index == -1:
		return p.bundles
	case index < 0 || index >= len(p.bundles):
		return nil
	default:
		return p.bundles[index : index+1]
	}
}

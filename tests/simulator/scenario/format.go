package scenario

import (
	"fmt"
	"strings"
)

// String returns the name of the variable.
func (v Var) String() string { return fmt.Sprintf("v%d", int(v)) }

// String returns the name of the node.
func (n Node) String() string {
	switch n {
	case Anywhere:
		return "anywhere"
	case Spread:
		return "spread"
	case Here:
		return "its node"
	case Parent:
		return "its submitter's node"
	case Grandparent:
		return "the node that has submitted its submitter"
	case Everywhere:
		return "everywhere"
	default:
		return fmt.Sprintf("n%d", int(n))
	}
}

// String prints the jobs and the faults, with one operation on each line.
func (s *Scenario) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d nodes\n", s.Nodes)
	if s.Servers > 0 {
		fmt.Fprintf(&b, "the first %d of them are servers\n", s.Servers)
	}
	if s.JobBytes > 0 {
		fmt.Fprintf(&b, "each job has a budget of %d bytes\n", s.JobBytes)
	}
	if s.CommitDelay > 0 {
		fmt.Fprintf(&b, "a commit takes up to %v\n", s.CommitDelay)
	}
	if len(s.LinkRates) > 0 {
		fmt.Fprintf(&b, "the links carry %v bytes per second\n", s.LinkRates)
	}
	if s.SlowNode != 0 {
		fmt.Fprintf(&b, "the workers of %v need %d times as long\n", s.SlowNode, s.Slowdown)
	}
	for i, j := range s.Jobs {
		fmt.Fprintf(&b, "job%d on %v", i+1, j.Node)
		if j.Follows {
			fmt.Fprintf(&b, ", after job%d", i)
		}
		b.WriteString(":\n")
		writeScript(&b, j.Script, "  ")
	}
	for _, f := range s.Faults {
		fmt.Fprintf(&b, "fault: %v\n", f)
	}
	return b.String()
}

func writeScript(b *strings.Builder, script []Op, indent string) {
	for i := range script {
		o := &script[i]
		fmt.Fprintf(b, "%s%v\n", indent, o)
		writeScript(b, o.Body, indent+"    ")
		if len(o.Returns) > 0 {
			fmt.Fprintf(b, "%s    return %v\n", indent, o.Returns)
		}
	}
}

// String prints the operation without its body.
func (o *Op) String() string {
	words := []string{o.ID.String() + ":", string(o.Kind)}
	add := func(set bool, format string, args ...any) {
		if set {
			words = append(words, fmt.Sprintf(format, args...))
		}
	}
	add(o.Target != 0, "%v", o.Target)
	add(o.Name != "", "%q", o.Name)
	add(o.On != Anywhere, "on=%v", o.On)
	add(o.Hard, "hard")
	add(o.Durable, "durable")
	add(o.LargeState, "large-state")
	add(o.Replace, "replace")
	add(o.Failures > 0, "failures=%d", o.Failures)
	add(o.Exits, "exits")
	add(o.Environment != "", "environment=%s", o.Environment)
	add(o.Group != 0, "group=%v", o.Group)
	add(len(o.Args) > 0, "args=%v", o.Args)
	add(len(o.Refs) > 0, "refs=%v", o.Refs)
	add(o.Kind == Actor, "restarts=%d", o.Retries)
	add(o.Kind == Task || o.Kind == Call, "retries=%d", o.Retries)
	add(o.Speculative > 0, "speculative=%d", o.Speculative)
	add(o.Items > 0, "items=%d", o.Items)
	add(o.Bundles > 0, "bundles=%d", o.Bundles)
	add(o.Padding > 0, "padding=%d", o.Padding)
	add(o.Duration > 0, "%v", o.Duration)
	add(o.Stored, "stored")
	add(o.Bulky, "bulky")
	add(o.Raises, "raises")
	add(o.Checkpoint, "checkpoint")
	add(o.Backpressure, "backpressure")
	add(o.CPU, "cpu")
	add(o.Isolated, "isolated")
	add(o.Detached, "detached")
	add(o.GetIfExists, "get-if-exists")
	add(o.Concurrent, "concurrent")
	add(o.Packed, "packed")
	add(o.Force, "force")
	return strings.Join(words, " ")
}

// String prints the fault with its trigger.
func (f Fault) String() string {
	text := fmt.Sprintf("%v after run %d of %v, %s", f.Delay, f.Run, f.Trigger, f.Kind)
	switch f.Kind {
	case CrashWorker, CrashDriver, Outage, Join:
	case Cut, CutOneWay, Reset:
		text += fmt.Sprintf(" between %v and %v", f.Node, f.Peer)
	default:
		text += fmt.Sprintf(" %v", f.Node)
	}
	switch f.Duration {
	case 0:
		return text
	case Forever:
		return text + " for ever"
	default:
		return fmt.Sprintf("%s for %v", text, f.Duration)
	}
}

package mobula

import (
	"errors"
	"fmt"
	"math"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Spread spreads tasks or actors over the nodes that can run them. Spread, OnNode, PreferNode, InGroup and InBundle are
// alternatives: the last one that is given applies.
func Spread() Option {
	return plain(func(o *mobulav1.Options) {
		o.SchedulingStrategy = &mobulav1.SchedulingStrategy{Kind: &mobulav1.SchedulingStrategy_Spread{Spread: true}}
	})
}

// OnNode runs a task or an actor on the node with that id, which ListNodes and Task report. If the node is dead or
// unknown, the call fails.
func OnNode(nodeID string) Option { return nodeAffinity("OnNode", nodeID, false) }

// PreferNode is like OnNode, but uses another node if that node is dead or unknown.
func PreferNode(nodeID string) Option { return nodeAffinity("PreferNode", nodeID, true) }

func nodeAffinity(name, nodeID string, soft bool) Option {
	return Option{Apply: func(o *mobulav1.Options) error {
		node, err := parseID("node", nodeID)
		if err != nil {
			return fmt.Errorf("option %s: %w", name, err)
		}
		o.SchedulingStrategy = &mobulav1.SchedulingStrategy{Kind: &mobulav1.SchedulingStrategy_NodeAffinity_{
			NodeAffinity: &mobulav1.SchedulingStrategy_NodeAffinity{NodeId: node, Soft: soft},
		}}
		return nil
	}}
}

// InGroup runs a task or an actor in any bundle of a placement group that has room. The work that it submits does not
// inherit the group.
func InGroup(g PlacementGroup) Option { return inBundle("InGroup", g, -1) }

// InBundle is like InGroup for one bundle. Bundles are numbered from 0.
func InBundle(g PlacementGroup, index int) Option {
	if index < 0 || index > math.MaxInt32 {
		return Option{
			Apply: func(*mobulav1.Options) error { return fmt.Errorf("option InBundle: there is no bundle %d", index) },
		}
	}
	return inBundle("InBundle", g, int32(index))
}

func inBundle(name string, g PlacementGroup, index int32) Option {
	return Option{Apply: func(o *mobulav1.Options) error {
		gid, err := parseID("placement group", g.ID)
		if err != nil {
			return fmt.Errorf("option %s: %w", name, err)
		}
		o.SchedulingStrategy = &mobulav1.SchedulingStrategy{Kind: &mobulav1.SchedulingStrategy_PlacementGroup_{
			PlacementGroup: &mobulav1.SchedulingStrategy_PlacementGroup{PlacementGroupId: gid, BundleIndex: index},
		}}
		return nil
	}}
}

// LabelSelector runs a task or an actor only on nodes whose label matches an expression: "value", "!value", "in(a,b)",
// "!in(a,b)", "exists()" or "!exists()". A node must match the selectors of all labels. If no node matches, the work
// waits until one joins.
func LabelSelector(label, expression string) Option {
	return Option{Apply: func(o *mobulav1.Options) error {
		if label == "" {
			return errors.New("option LabelSelector: the label is empty")
		}
		if !isLabelExpression(expression) {
			return fmt.Errorf(
				`option LabelSelector: %q is not "value", "in(a,b)" or "exists()", or one of them after "!"`,
				expression,
			)
		}
		if o.LabelSelector == nil {
			o.LabelSelector = make(map[string]string)
		}
		o.LabelSelector[label] = expression
		return nil
	}}
}

// isLabelExpression reports whether an expression has parentheses only as part of "in(…)" or "exists()". A node would
// take an unknown operator for a part of a value, so that "notin(a)" would match no node and "!In(a)" every node.
func isLabelExpression(expression string) bool {
	values := strings.TrimPrefix(expression, "!")
	if list, ok := strings.CutPrefix(values, "in("); ok {
		if values, ok = strings.CutSuffix(list, ")"); !ok {
			return false
		}
	} else if values == "exists()" {
		return true
	}
	return !strings.ContainsAny(values, "()")
}

// ConcurrencyGroup gives an actor a named group in which up to limit calls run at the same time. Calls in one group do
// not wait for calls in other groups, so the actor must guard its state. InConcurrencyGroup selects the group of a
// call. MaxConcurrency is the limit for the calls that select none.
func ConcurrencyGroup(name string, limit int) Option {
	return Option{Apply: func(o *mobulav1.Options) error {
		if name == "" || limit < 1 || limit > math.MaxInt32 {
			return fmt.Errorf("option ConcurrencyGroup: group %q with limit %d needs a name and a limit of at least 1",
				name, limit)
		}
		if o.ConcurrencyGroups == nil {
			o.ConcurrencyGroups = make(map[string]int32)
		}
		o.ConcurrencyGroups[name] = int32(limit)
		return nil
	}}
}

// InConcurrencyGroup runs a method call in one of its actor's concurrency groups. If the actor has no such group, the
// call fails.
func InConcurrencyGroup(name string) Option {
	return plain(func(o *mobulav1.Options) { o.ConcurrencyGroup = name })
}

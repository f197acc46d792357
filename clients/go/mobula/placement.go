package mobula

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	"github.com/mobula-dev/mobula/internal/cause"
)

// Bundle is the resources that a placement group reserves together on one node: "CPU", "GPU" and custom resources in
// units, and "memory" in bytes.
type Bundle map[string]float64

// Selector maps labels to the expressions that a node must match, in the syntax of LabelSelector. An empty Selector
// matches every node.
type Selector map[string]string

// PlacementStrategy says how the bundles of a placement group are placed on nodes.
type PlacementStrategy uint8

// The placement strategies. They have the numbers of PlacementGroupStrategy in proto/mobula/v1/session.proto.
const (
	// StrategyPack uses as few nodes as possible.
	StrategyPack PlacementStrategy = iota + 1
	// StrategySpread uses as many nodes as possible.
	StrategySpread
	// StrategyStrictPack places all bundles on one node, and waits until that is possible.
	StrategyStrictPack
	// StrategyStrictSpread places each bundle on a different node, and waits until that is possible.
	StrategyStrictSpread
)

// PlacementGroup refers to bundles of resources that are reserved atomically. The options InGroup and InBundle run
// tasks and actors in it. It may be copied, and passed to calls and other jobs. The group exists until it is removed
// or, unless it is Detached, until its job ends.
type PlacementGroup struct {
	// ID is the group's id in hexadecimal.
	ID string
}

// NewPlacementGroup creates a placement group. It does not wait for the resources: work in the group waits for them,
// and so does WaitReady. The only options that apply are Name and Detached.
func NewPlacementGroup(
	ctx context.Context, strategy PlacementStrategy, bundles []Bundle, options ...Option,
) (PlacementGroup, error) {
	return NewPlacementGroupOn(ctx, strategy, bundles, make([]Selector, len(bundles)), options...)
}

// NewPlacementGroupOn is NewPlacementGroup with one selector for each bundle. A bundle is placed only on a node that
// matches its selector, also after its first node is lost. If no node matches, the group waits until one joins.
func NewPlacementGroupOn(
	ctx context.Context, strategy PlacementStrategy, bundles []Bundle, selectors []Selector, options ...Option,
) (PlacementGroup, error) {
	q, err := groupRequest(strategy, bundles, options)
	if err == nil {
		err = setSelectors(ctx, q.GetBundles(), selectors)
	}
	if err != nil {
		return PlacementGroup{}, public(fmt.Errorf("create a placement group: %w", err))
	}
	if err := cause.Of(ctx); err != nil {
		return PlacementGroup{}, public(err)
	}
	// If the wait for the reply were cancelled, the group would hold its resources without anybody knowing its id.
	if _, err := query(context.WithoutCancel(ctx),
		&mobulav1.Query{Kind: &mobulav1.Query_CreatePlacementGroup{CreatePlacementGroup: q}}); err != nil {
		return PlacementGroup{}, err
	}
	return PlacementGroup{ID: hexID(q.GetPlacementGroupId())}, nil
}

// groupRequest checks the arguments of NewPlacementGroup and converts them.
func groupRequest(
	strategy PlacementStrategy, bundles []Bundle, options []Option,
) (*mobulav1.CreatePlacementGroup, error) {
	o := new(mobulav1.Options)
	for _, option := range options {
		if option.Apply == nil {
			continue
		}
		if err := option.Apply(o); err != nil {
			return nil, err
		}
	}
	if !proto.Equal(o, &mobulav1.Options{Name: o.GetName(), Lifetime: o.GetLifetime()}) {
		return nil, errors.New("only the options Name and Detached apply")
	}
	q := &mobulav1.CreatePlacementGroup{
		PlacementGroupId: make([]byte, idSize), Strategy: mobulav1.PlacementGroupStrategy(strategy), Name: o.GetName(),
		Detached: o.GetLifetime() == mobulav1.Lifetime_LIFETIME_DETACHED,
	}
	_, _ = rand.Read(q.PlacementGroupId) // Read never returns an error.
	for i, b := range bundles {
		resources, err := b.units()
		if err != nil {
			return nil, fmt.Errorf("bundle %d: %w", i, err)
		}
		q.Bundles = append(q.Bundles, &mobulav1.Bundle{Resources: resources})
	}
	return q, nil
}

// setSelectors checks the selectors of a group, and adds them to its bundles.
func setSelectors(ctx context.Context, bundles []*mobulav1.Bundle, selectors []Selector) error {
	if len(selectors) != len(bundles) {
		return fmt.Errorf("there are %d selectors for %d bundles", len(selectors), len(bundles))
	}
	rt, _ := core.From(ctx)
	for i, selector := range selectors {
		if len(selector) > 0 && rt != nil && !rt.Session.Welcome().GetBundleSelectors() {
			return errors.New(
				"a bundle has a selector, which this program's node is too old to support: upgrade the cluster",
			)
		}
		for label, expression := range selector {
			if !isLabelExpression(expression) {
				return fmt.Errorf(
					`bundle %d, label %s: %q is not "value", "in(a,b)" or "exists()", or one of them after "!"`,
					i, label, expression,
				)
			}
		}
		bundles[i].LabelSelector = selector
	}
	return nil
}

// units converts the quantities of a bundle to the protocol's units.
func (b Bundle) units() (map[string]int64, error) {
	resources := make(map[string]int64, len(b))
	for name, q := range b {
		u := math.Round(q * unitsPerOne)
		if name == "memory" {
			u = math.Round(q)
		}
		switch {
		case q == 0:
		case name == "" || !(u >= 1 && u < math.MaxInt64):
			return nil, fmt.Errorf("%v is not a valid quantity of the resource %q", q, name)
		default:
			resources[name] = int64(u)
		}
	}
	if len(resources) == 0 {
		return nil, errors.New("it has no resources")
	}
	return resources, nil
}

// GetPlacementGroup returns the placement group of that Name in the job's namespace. The error is of kind NotFound if
// there is none.
func GetPlacementGroup(ctx context.Context, name string) (PlacementGroup, error) {
	groups, err := listGroups(ctx, &mobulav1.ListPlacementGroups{Name: name})
	if err != nil {
		return PlacementGroup{}, err
	}
	for _, g := range groups {
		if name != "" && g.GetState() != mobulav1.PlacementGroupInfo_STATE_REMOVED {
			return PlacementGroup{ID: hexID(g.GetPlacementGroupId())}, nil
		}
	}
	return PlacementGroup{}, &Error{Kind: NotFound, Message: fmt.Sprintf("there is no placement group named %q", name)}
}

// PlacementGroupStatus describes a placement group.
type PlacementGroupStatus struct {
	// Group refers to the group.
	Group PlacementGroup
	// Name is the value of the option Name.
	Name string
	// State is "PENDING", "CREATED" or "REMOVED".
	State string
	// Bundles are the resources that the group reserves.
	Bundles []Bundle
	// NodeIDs has the node of each bundle in hexadecimal. It is empty until the bundles are reserved.
	NodeIDs []string
	// Selectors has the selector of each bundle.
	Selectors []Selector
}

// ListPlacementGroups lists the job's own placement groups on all nodes, and the named or detached groups of its
// namespace.
func ListPlacementGroups(ctx context.Context) ([]PlacementGroupStatus, error) {
	groups, err := listGroups(ctx, new(mobulav1.ListPlacementGroups))
	var rows []PlacementGroupStatus
	for _, g := range groups {
		row := PlacementGroupStatus{
			Group: PlacementGroup{ID: hexID(g.GetPlacementGroupId())},
			Name:  g.GetName(),
			State: strings.TrimPrefix(g.GetState().String(), "STATE_"),
		}
		for _, b := range g.GetBundles() {
			row.Bundles = append(row.Bundles, quantities(b.GetResources()))
			row.Selectors = append(row.Selectors, b.GetLabelSelector())
		}
		for _, node := range g.GetBundleNodes() {
			row.NodeIDs = append(row.NodeIDs, hexID(node))
		}
		rows = append(rows, row)
	}
	return rows, err
}

func listGroups(ctx context.Context, q *mobulav1.ListPlacementGroups) ([]*mobulav1.PlacementGroupInfo, error) {
	r, err := query(ctx, &mobulav1.Query{Kind: &mobulav1.Query_ListPlacementGroups{ListPlacementGroups: q}})
	return r.GetPlacementGroups(), err
}

// WaitReady asks the node for a group's state at intervals that double from groupPollFirst to groupPollLast.
const groupPollFirst, groupPollLast = time.Millisecond, 200 * time.Millisecond

// WaitReady waits until the group's resources are reserved. A task releases its CPU while it waits. If ctx is done
// first, the error's Hint says why the group is pending. If the group is removed, the error is of kind
// PlacementGroupRemoved.
func (g PlacementGroup) WaitReady(ctx context.Context) error {
	gid, err := parseID("placement group", g.ID)
	if err != nil {
		return public(err)
	}
	rt, _ := core.From(ctx)
	if b := core.Blocker(ctx, rt); b != nil {
		b.Block(nil) // The first query sends the frame.
		defer b.Unblock(nil)
	}
	reason := ""
	for pause := groupPollFirst; ctx.Err() == nil; pause = min(2*pause, groupPollLast) {
		groups, err := listGroups(ctx, &mobulav1.ListPlacementGroups{PlacementGroupId: gid})
		switch {
		case err != nil && ctx.Err() != nil:
			continue
		case err != nil:
			return err
		case len(groups) == 0:
			return &Error{Kind: NotFound, Message: "there is no placement group " + g.ID}
		case groups[0].GetState() == mobulav1.PlacementGroupInfo_STATE_CREATED:
			return nil
		case groups[0].GetState() == mobulav1.PlacementGroupInfo_STATE_REMOVED:
			return &Error{Kind: PlacementGroupRemoved, Message: "placement group " + g.ID + " was removed"}
		}
		reason = groups[0].GetReason()
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
	err = cause.Of(ctx)
	return &Error{
		Kind:    localKind(err),
		Message: fmt.Sprintf("wait for placement group %s: %v", g.ID, err),
		Hint:    reason,
		cause:   err,
	}
}

// Remove releases the group's resources, and stops the tasks and actors in it. Removing a group again does nothing.
func (g PlacementGroup) Remove(ctx context.Context) error {
	gid, err := parseID("placement group", g.ID)
	if err != nil {
		return public(err)
	}
	_, err = query(ctx, &mobulav1.Query{
		Kind: &mobulav1.Query_RemovePlacementGroup{
			RemovePlacementGroup: &mobulav1.RemovePlacementGroup{PlacementGroupId: gid},
		},
	})
	return err
}

// idSize is the size in bytes of the id of a node, a job or a placement group.
const idSize = 16

// parseID decodes a hexadecimal id. what names the kind of thing in the error.
func parseID(what, text string) ([]byte, error) {
	b, err := hex.DecodeString(text)
	if err != nil || len(b) != idSize {
		return nil, fmt.Errorf("%q is not the id of a %s", text, what)
	}
	return b, nil
}

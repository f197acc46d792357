package importrules

import (
	"go/ast"
	"go/types"
	"maps"
	"slices"
	"strings"
	"testing"
)

// upwardLinksMax is how many interfaces and functions wireUpward may set. Lower it when you remove a link.
const upwardLinksMax = 39

// unlinkedFields lists the interfaces and functions in components that lead neither to another component nor to Node.
var unlinkedFields = []string{
	"cycleFinder.serve", "eventLoop.stop", "jobFollower.stopWatch", "peerLinks.channels", "workerTable.pool",
}

// linkGraph has the links between the components. A component is named by its field in Node.
type linkGraph struct {
	*componentRules
	order  []string            // the components, lowest layer first
	links  map[string][]string // the components that each component can call directly
	upward map[*types.Var]bool // the fields that wireUpward sets
}

// findLinks reads the methods wire and wireUpward. It reports more than limit upward links, and the upward links that
// wireUpward does not show.
func findLinks(c *componentRules, limit int) *linkGraph {
	g := &linkGraph{componentRules: c, links: make(map[string][]string), upward: make(map[*types.Var]bool)}
	for _, field := range fieldsOf(c.node) {
		if isComponent(field) {
			g.order = append(g.order, field.Name())
		}
	}
	for _, fn := range c.functions {
		switch fn.Name.Name {
		case "wire":
			for _, s := range fn.Body.List {
				g.addDownward(s)
			}
		case "wireUpward":
			for _, s := range fn.Body.List {
				g.addUpward(s)
			}
			if len(g.upward) > limit {
				g.report(fn.Pos(), "there are %d upward links, and there may be %d", len(g.upward), limit)
			}
		}
	}
	g.checkUnlisted()
	return g
}

// target returns "c" for the component n.c, "Node" for n itself and for its other members, and "" for anything else.
// What Node only embeds is not its member.
func (g *linkGraph) target(node ast.Node) string {
	switch x := node.(type) {
	case *ast.Ident:
		if namedType(g.info.TypeOf(x)) == g.node {
			return "Node"
		}
	case *ast.SelectorExpr:
		s := g.info.Selections[x]
		if s == nil || namedType(s.Recv()) != g.node || len(s.Index()) > 1 {
			return ""
		}
		if slices.Contains(g.order, x.Sel.Name) {
			return x.Sel.Name
		}
		if field, ok := s.Obj().(*types.Var); !ok || !field.Embedded() {
			return "Node"
		}
	}
	return ""
}

// targets returns the targets that a statement names, from left to right.
func (g *linkGraph) targets(s ast.Stmt) (names []string) {
	ast.Inspect(s, func(node ast.Node) bool {
		if name := g.target(node); name != "" {
			names = append(names, name)
		}
		selector, ok := node.(*ast.SelectorExpr)
		return !ok || namedType(g.info.TypeOf(selector.X)) != g.node
	})
	return names
}

// addDownward adds the links of a statement that creates a component.
func (g *linkGraph) addDownward(s ast.Stmt) {
	names := g.targets(s)
	if a, ok := s.(*ast.AssignStmt); !ok || len(a.Lhs) != 1 || g.target(a.Lhs[0]) == "" {
		g.report(s.Pos(), "a statement of wire must create one component")
		return
	}
	from := names[0]
	for _, to := range names[1:] {
		if to == "Node" || slices.Index(g.order, to) >= slices.Index(g.order, from) {
			g.report(s.Pos(), "%s is linked to %s outside wireUpward", from, to)
		}
		g.links[from] = append(g.links[from], to)
	}
}

// addUpward adds the link of a statement of wireUpward. The statement must not combine several links in one value.
func (g *linkGraph) addUpward(s ast.Stmt) {
	if a, ok := s.(*ast.AssignStmt); ok && len(a.Lhs) == 1 {
		left, isField := a.Lhs[0].(*ast.SelectorExpr)
		_, isPlain := a.Rhs[0].(*ast.SelectorExpr)
		if names := g.targets(s); isField && isPlain && len(names) == 2 && isCallable(g.info.TypeOf(left)) {
			field, _ := g.info.Uses[left.Sel].(*types.Var)
			g.upward[field] = true
			g.links[names[0]] = append(g.links[names[0]], names[1])
			return
		}
	}
	g.report(s.Pos(), "a statement of wireUpward must set one field to one component or method")
}

// isCallable reports whether t is a function, or an interface other than error.
func isCallable(t types.Type) bool {
	_, isFunction := t.Underlying().(*types.Signature)
	return isFunction || types.IsInterface(t) && t.String() != "error"
}

// checkUnlisted reports the interfaces and functions in components that wireUpward does not set.
func (g *linkGraph) checkUnlisted() {
	for _, component := range fieldsOf(g.node) {
		c := namedType(component.Type())
		if _, ok := g.layer[c]; !ok {
			continue
		}
		for _, field := range fieldsOf(c) {
			name := c.Obj().Name() + "." + field.Name()
			if isCallable(field.Type()) && !g.upward[field] && !slices.Contains(unlinkedFields, name) {
				g.report(field.Pos(), "%s is not set in wireUpward", name)
			}
		}
	}
}

// reach adds the components that can be reached from a component to seen. It does not continue through Node.
func (g *linkGraph) reach(from string, seen map[string]bool) map[string]bool {
	for _, to := range g.links[from] {
		if !seen[to] {
			seen[to] = true
			g.reach(to, seen)
		}
	}
	return seen
}

// cycles returns each largest set of components that can all reach each other. Each set is sorted by name.
func (g *linkGraph) cycles() (found [][]string) {
	for _, first := range g.order {
		members := slices.DeleteFunc(slices.Sorted(maps.Keys(g.reach(first,
			map[string]bool{}))), func(other string) bool {
			return !g.reach(other, map[string]bool{})[first]
		})
		if len(members) > 0 && members[0] == first {
			found = append(found, members)
		}
	}
	return found
}

func TestUpwardLinksAreLimited(t *testing.T) {
	t.Parallel()
	g := findLinks(nodeManager(t), upwardLinksMax)
	for _, violation := range g.violations {
		t.Errorf("%s: see docs/internals/checklists/add-a-component.md", violation)
	}
	for _, members := range g.cycles() {
		t.Logf("%d of the %d components form a cycle: %s", len(members), len(g.order), strings.Join(members, ", "))
	}
}

// linkFixture returns the graph of three components with a limit of two upward links.
func linkFixture(t *testing.T, downward, upward string) *linkGraph {
	t.Helper()
	return findLinks(fixture(t, `
type Node struct { low *low; mid *mid; top *top }
type low struct { up interface{ run() }; route func(); more struct{ call func() } }
type mid struct{ low *low }
type top struct{ mid *mid }
func (*mid) run() {}
func (*top) run() {}
func (*Node) route() {}`, `
func (n *Node) wire() { n.mid = &mid{n.low}; n.top = &top{n.mid}; `+downward+` }
func (n *Node) wireUpward() { n.low.route = n.route; `+upward+` }`), 2)
}

func TestExcessAndHiddenLinksAreFound(t *testing.T) {
	t.Parallel()
	const up = "n.low.up = n.mid; "
	for _, c := range []struct{ downward, upward, want string }{
		{"", up, ""},
		{"", up + "n.low.more.call = n.top.run", "components.go:3: there are 3 upward links, and there may be 2"},
		{"", "", "node.go:3: low.up is not set in wireUpward"},
		{"n.low = &low{route: func() { n.top.run() }}", up, "components.go:2: low is linked to top outside wireUpward"},
		{"n.low = &low{route: n.route}", up, "components.go:2: low is linked to Node outside wireUpward"},
		{"n.low.more.call = n.top.run", up, "components.go:2: a statement of wire must create one component"},
		{
			"", up + "n.low.route = func() { n.mid.run(); n.top.run() }",
			"components.go:3: a statement of wireUpward must set one field to one component or method",
		},
	} {
		if got := strings.Join(linkFixture(t, c.downward, c.upward).violations, "\n"); got != c.want {
			t.Errorf("%q and %q: got %q, want %q", c.downward, c.upward, got, c.want)
		}
	}
}

package execution

import (
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/labels"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// A bundle chooses its nodes with a label selector. The group's manager applies the selectors to itself, and the
// control plane applies them to all nodes. The work in a bundle may have a selector too, which chooses among the nodes
// of the bundles.

// conditionsMax limits the conditions of one bundle, and selectorsMax the different selectors of a group. The control
// plane has the same limits.
const (
	conditionsMax = 64   // limits.md: selectorConditions
	selectorsMax  = 1024 // limits.md: groupSelectors
)

// validateSelectors returns the reason why the selectors of a group's bundles are invalid, or "".
func validateSelectors(bundles []*mobulav1.Bundle) string {
	different := make(map[string]bool)
	for i, b := range bundles {
		selector := b.GetLabelSelector()
		switch _, unnamed := selector[""]; {
		case unnamed:
			return fmt.Sprintf("the label selector of bundle %d has an empty label", i)
		case len(selector) > conditionsMax:
			return fmt.Sprintf("the label selector of bundle %d has %d conditions, but the limit is %d", i,
				len(selector), conditionsMax)
		case len(selector) > 0:
			different[labels.Format(selector)] = true
		}
	}
	if len(different) > selectorsMax {
		return fmt.Sprintf("the bundles have %d different label selectors, but the limit is %d",
			len(different), selectorsMax)
	}
	return ""
}

// unmetSelector describes the first bundle whose selector a node with these labels does not match. It returns "" if
// there is none.
func unmetSelector(has map[string]string, bundles []*mobulav1.Bundle) string {
	for i, b := range bundles {
		if label, _ := labels.Unmet(has, b.GetLabelSelector()); label != "" {
			return fmt.Sprintf("bundle %d needs a node that matches %s, and there is none", i,
				labels.Format(b.GetLabelSelector()))
		}
	}
	return ""
}

// Selects reports whether a template's tasks may run on a node with these labels. A peer whose labels are not known yet
// passes, and applies the selector itself.
func Selects(t *kernel.Template, has map[string]string) bool {
	label, _ := labels.Unmet(has, t.Options.GetLabelSelector())
	return label == "" || len(has) == 0 || labels.MeetsAny(has, t.Options.GetFallbackStrategy())
}

// SelectsNoBundle returns the error for tasks whose selector excludes the nodes of all bundles that they may use.
func SelectsNoBundle(t *kernel.Template) *mobulav1.ErrorValue {
	e := FitsNoBundle(t, "no bundle that it may use is on a node that matches "+
		labels.Format(t.Options.GetLabelSelector()))
	e.Hint = "choose another bundle, or give the bundle the same label selector"
	return e
}

// FitsNoBundle returns the error of a task that needs more than any bundle of its placement group has.
func FitsNoBundle(t *kernel.Template, shortage string) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE,
		Message:   fmt.Sprintf("%s can never run in its placement group: %s", t.Name, shortage),
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		Hint:      "ask for less, or create the placement group with a larger bundle",
	}
}

package labels

import "testing"

var node = map[string]string{"zone": "a", "disk": "fast", "empty": ""}

func TestConditionsOnLabels(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		label, expression string
		want              bool
	}{
		{"zone", "a", true}, {"zone", "b", false}, {"zone", "!a", false}, {"zone", "!b", true},
		{"zone", "in(a,b)", true}, {"zone", "in(b, a)", true}, {"zone", "in(b,c)", false}, {"zone", "!in(a,b)", false},
		{"zone", "!in(b)", true},
		{"zone", "exists()", true}, {"zone", "!exists()", false}, {"rack", "exists()", false},
		{"rack", "!exists()", true},
		{"rack", "a", false}, {"rack", "!a", true}, {"rack", "in(a)", false}, {"rack", "!in(a)", true},
		{"rack", "", false}, {"empty", "", true},
	} {
		if got := Meets(node, c.label, c.expression); got != c.want {
			t.Errorf("%s %s: %v", c.label, c.expression, got)
		}
	}
}

func TestUnmetNamesTheFirstConditionThatDoesNotHold(t *testing.T) {
	t.Parallel()
	if label, expression := Unmet(node,
		map[string]string{"zone": "a", "disk": "slow", "rack": "1"}); label != "disk" || expression != "slow" {
		t.Errorf("%q is %q", label, expression)
	}
	if label, _ := Unmet(node, map[string]string{"zone": "a"}); label != "" {
		t.Errorf("%q is unmet", label)
	}
}

func TestOneOfTheSelectorsIsEnough(t *testing.T) {
	t.Parallel()
	for selector, want := range map[string]bool{
		"zone=a":                       true,
		"zone=a,disk=fast":             true,
		"zone=a,disk=slow":             false,
		"zone=in(b,a),disk=fast":       true,
		"disk=!in(slow,slower),zone=b": false,
		"":                             true,
	} {
		if got := MeetsAny(node, []string{"zone=c", selector}); got != want {
			t.Errorf("%q: %v", selector, got)
		}
	}
	if MeetsAny(node, nil) {
		t.Error("no selector is met")
	}
}

package mobula

import "testing"

func TestTheTextOfANestedErrorSaysEachOutcomeOnce(t *testing.T) {
	t.Parallel()
	for inner, want := range map[Execution]string{
		Failed:          "app.Outer: app.Inner: no luck (executed and failed)",
		MayHaveExecuted: "app.Outer: app.Inner: no luck (may have executed) (executed and failed)",
	} {
		cause := &Error{Function: "app.Inner", Message: "no luck", Execution: inner}
		if got := (&Error{Function: "app.Outer", Message: cause.Error(), Execution: Failed}).Error(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

package mobula

import (
	"strings"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func TestEveryReasonOnTheWireHasItsConstant(t *testing.T) {
	t.Parallel()
	for number, name := range mobulav1.ErrorReason_name {
		want := strings.ReplaceAll(strings.TrimPrefix(name, "ERROR_REASON_"), "_", "")
		if got := reasonOf(mobulav1.ErrorReason(number)); number != 0 && !strings.EqualFold(got.String(), want) {
			t.Errorf("%s becomes %v", name, got)
		}
	}
	if got := reasonOf(256 + mobulav1.ErrorReason_ERROR_REASON_ACTOR_KILLED); got != NoReason {
		t.Errorf("an unknown reason becomes %v", got)
	}
}

func TestEveryKindOnTheWireHasItsConstant(t *testing.T) {
	t.Parallel()
	for number, name := range mobulav1.ErrorKind_name {
		want := strings.ReplaceAll(strings.TrimPrefix(name, "ERROR_KIND_"), "_", "")
		if got := kinds[mobulav1.ErrorKind(number)]; number != 0 &&
			!strings.HasPrefix(strings.ToUpper(got.String()), want) {
			t.Errorf("%s becomes %v", name, got)
		}
	}
}

package activity

import (
	"strings"
	"testing"

	"pgregory.net/rapid"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

func TestAGroupHasOtherMessagesExactlyIfItsMessagesDiffer(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		texts := rapid.SliceOfN(rapid.SampledFrom([]string{"", "a", "b", "a\nb", "c", strings.Repeat("long", 1000)}),
			1, 4)
		brief, distinct := rapid.Bool().Draw(t, "brief"), make(map[string]bool)
		merged := new(mobulav1.JobProgress)
		for _, messages := range rapid.SliceOfN(texts, 1, 3).Draw(t, "messages of each node") {
			job := new(Ledger).Open(id.Job{1}, 1)
			for _, message := range messages {
				distinct[message] = true
				e := &mobulav1.ErrorValue{
					Message: rapid.String().Draw(t, "introduction"), Chain: []*mobulav1.ErrorLink{{Message: message}},
				}
				job.Function("f", mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION).Failed(e,
					rapid.Int64Range(1, 9).Draw(t, "time"))
			}
			merged.Failures = append(merged.Failures, job.Share(nil, brief, 10).GetFailures()...)
		}
		completeJob(merged, brief)
		if got := merged.GetFailures()[0].GetOtherMessages(); len(got) != min(len(distinct)-1, otherMessagesMax) {
			t.Fatalf("of %d messages, the others are %q", len(distinct), got)
		}
	})
}

package execution_test

import (
	"strings"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

func TestWorkThatCannotRunTwiceRefusesExtraAttempts(t *testing.T) {
	t.Parallel()
	w, someID := nodetest.Open(t), make([]byte, 16)
	const function = mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION
	for _, c := range []struct {
		kind   mobulav1.TemplateKind
		change func(*mobulav1.Options)
		want   string
	}{
		{function, func(*mobulav1.Options) {}, ""},
		{function, func(o *mobulav1.Options) { o.MaxRetries = new(int32(0)) }, "max_retries is 0"},
		{function, func(o *mobulav1.Options) { o.Streaming = true }, "is a stream"},
		{function, func(o *mobulav1.Options) {
			o.SchedulingStrategy = &mobulav1.SchedulingStrategy{Kind: &mobulav1.SchedulingStrategy_PlacementGroup_{
				PlacementGroup: &mobulav1.SchedulingStrategy_PlacementGroup{PlacementGroupId: someID},
			}}
		}, "placement group"},
		{function, func(o *mobulav1.Options) {
			o.SchedulingStrategy = &mobulav1.SchedulingStrategy{Kind: &mobulav1.SchedulingStrategy_NodeAffinity_{
				NodeAffinity: &mobulav1.SchedulingStrategy_NodeAffinity{NodeId: someID, Soft: true},
			}}
		}, "names its node"},
		{function, func(o *mobulav1.Options) {
			o.LabelSelector = map[string]string{kernel.NodeIDLabel: "00"}
		}, "names its node"},
		{mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR, func(*mobulav1.Options) {}, "do not apply to an actor"},
		{mobulav1.TemplateKind_TEMPLATE_KIND_METHOD, func(*mobulav1.Options) {}, "do not apply to a method"},
	} {
		got := w.RefusalOf(t, c.kind, nodetest.Options(c.change),
			nodetest.Options(func(o *mobulav1.Options) { o.SpeculativeAttempts = new(int32(1)) }))
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("the refusal is %q, and should have %q", got, c.want)
		}
	}
}

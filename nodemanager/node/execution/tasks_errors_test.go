package execution_test

import (
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
)

func TestANodeThatDeclinesALaterIncarnationDoesNotEndTheActor(t *testing.T) {
	t.Parallel()
	owner := &kernel.Link{Session: new(kernel.Session)}
	creation := &kernel.Task{
		Template: &kernel.Template{Kind: mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR},
		From:     &kernel.Session{Link: owner},
	}
	creation.Init(new(lifecycle.Spec))
	creation.SetAttempt(2)
	encoded := nodetest.BareNode().Tasks.EncodeError(creation,
		&mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE, CallSite: "here"})
	if e := errorvalue.Decode(encoded); !kernel.Declines(e) {
		t.Errorf("the owner takes %v for a failure of the constructor", e)
	}
}

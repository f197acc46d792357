package service

import (
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func TestTheSignatureOfAMethodWithAContractIsLeftToTheActor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		otherSignature := func(m *mobulav1.Template) { m.Fingerprint = 8 }
		if w.refusalOf(t, aMethod, otherSignature) == "" {
			t.Error("a method with another signature and no contract is accepted")
		}
		if why := w.refusalOf(t, aMethod, otherSignature,
			func(m *mobulav1.Template) { m.Contract = "f()" }); why != "" {
			t.Error(why)
		}
	})
}

package service

import (
	"maps"
	"slices"
	"strings"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func TestAWorkerGetsOnlyTheSetupOfItsOwnLanguage(t *testing.T) {
	t.Parallel()
	for language, want := range map[mobulav1.Language]string{
		mobulav1.Language_LANGUAGE_GO:         "A MOBULA_GO_SETUP_1",
		mobulav1.Language_LANGUAGE_TYPESCRIPT: "A MOBULA_TYPESCRIPT_SETUP",
		mobulav1.Language_LANGUAGE_PYTHON:     "A",
	} {
		vars := map[string]string{"A": "", "MOBULA_GO_SETUP_1": "", "MOBULA_TYPESCRIPT_SETUP": ""}
		withholdSetup(vars, language)
		if got := strings.Join(slices.Sorted(maps.Keys(vars)), " "); got != want {
			t.Errorf("a worker of %v gets %s", language, got)
		}
	}
}

package authz

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

// methodsOfSchemas reads the schemas themselves: a new service is found though nothing imports it yet.
func methodsOfSchemas(t *testing.T) (methods []string) {
	t.Helper()
	declaration := regexp.MustCompile(`(?m)^\s*(package|service|rpc) ([\w.]+)`)
	err := filepath.WalkDir("../../proto", func(path string, _ os.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".proto" {
			return err
		}
		text, err := os.ReadFile(path)
		last := map[string]string{}
		for _, m := range declaration.FindAllStringSubmatch(string(text), -1) {
			if last[m[1]] = m[2]; m[1] == "rpc" {
				methods = append(methods, "/"+last["package"]+"."+last["service"]+"/"+m[2])
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return methods
}

func TestEveryRPCDeclaresWhoMayCallIt(t *testing.T) {
	t.Parallel()
	methods := methodsOfSchemas(t)
	for _, method := range methods {
		if Of(method) == 0 {
			t.Errorf("%s declares no role: add it to agent/authz", method)
		}
	}
	if len(Methods()) != len(methods) {
		t.Errorf("%d methods are declared, and the schemas have %d", len(Methods()), len(methods))
	}
	if Of("/mobula.v1.NodeService/Unheard") != 0 {
		t.Error("a method that is not declared may be called")
	}
}

func TestAnonymousCallersMayOnlyCallJoin(t *testing.T) {
	t.Parallel()
	for _, method := range methodsOfSchemas(t) {
		if (Of(method)&Anonymous != 0) != (method == "/mobula.v1.ClusterService/Join") {
			t.Errorf("%s may be called by %b", method, Of(method))
		}
	}
}

func TestSecretHoldersMayOnlyJoinReadTheStatusAndAutoscale(t *testing.T) {
	t.Parallel()
	allowed := map[string]bool{
		"/mobula.v1.ClusterService/Join":                          true,
		"/mobula.v1.NodeService/ListNodes":                        true,
		"/mobula.v1.ActivityService/GetWaiting":                   true,
		"/mobula.v1.NodeService/Drain":                            true,
		"/mobula.cluster.v1.AutoscalerService/ReportAutoscaler":   true,
		"/mobula.cluster.v1.AutoscalerService/GetResourceRequest": true,
	}
	for _, method := range methodsOfSchemas(t) {
		if (Of(method)&SecretHolder != 0) != allowed[method] {
			t.Errorf("%s may be called by %b", method, Of(method))
		}
	}
}

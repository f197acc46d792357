package record

import (
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protoregistry"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/services/dashboard/internal/gateway"
)

// testdata/v1 has a record that a node has written, of a Python job with a failed and a stuck task. Only its paths and
// its host name were replaced. Never change it: later versions must open it.
func TestARecordOfVersion1Opens(t *testing.T) {
	t.Parallel()
	wantSample(t, "testdata/v1")
}

// A node of commit 70f1692 has written the sample, of a submitted job with a failed task. Never change it.
func TestARecordOfCommit70f1692Opens(t *testing.T) {
	t.Parallel()
	wantSample(t, "testdata/70f1692")
}

// parseCall checks that today's messages have every field of a call.
func parseCall(c Call) error {
	m, err := gateway.Lookup(c.Method)
	if err != nil {
		return err
	}
	request, err := m.ParseRequest(c.Request)
	if err != nil || c.Response == nil {
		return err
	}
	pkg := request.ProtoReflect().Descriptor().FullName().Parent()
	response, err := protoregistry.GlobalTypes.FindMessageByURL(string(pkg) + "." + c.Method + "Response")
	if err != nil {
		return err
	}
	return protojson.Unmarshal(c.Response, response.New().Interface())
}

func wantSample(t *testing.T, dir Dir) {
	t.Helper()
	entries, err := dir.List()
	if err != nil || len(entries) != 1 {
		t.Fatalf("got %v, %v", entries, err)
	}
	r, err := dir.Load(entries[0].Job)
	if err != nil {
		t.Fatal(err)
	}
	if r.Version != 1 || r.Job != entries[0].Job.String() || !r.Complete || len(r.Notes) != 0 {
		t.Errorf("the header is %+v", r.Header)
	}
	var progress mobulav1.GetProgressResponse
	for _, c := range r.Calls {
		err := parseCall(c)
		if err == nil && c.Method == "GetProgress" {
			err = protojson.Unmarshal(c.Response, &progress)
		}
		if err != nil {
			t.Errorf("%s: %v", c.Method, err)
		}
	}
	if jobs := progress.GetJobs(); len(jobs) != 1 || jobs[0].GetTotal().GetFinished() != 3 ||
		jobs[0].GetFailures()[0].GetErrorType() != "builtins.ValueError" {
		t.Errorf("the progress is %v", &progress)
	}
}

package record

import (
	"testing"

	"google.golang.org/protobuf/encoding/protojson"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/services/dashboard/internal/gateway"
)

// testdata/v1 has a record that a node has written, of a Python job with a failed and a stuck task. Only its paths and its host name were
// replaced. Never change it: later versions must open it.
func TestARecordOfVersion1Opens(t *testing.T) {
	t.Parallel()
	dir := Dir("testdata/v1")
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
		m, err := gateway.Lookup(c.Method)
		if err == nil {
			_, err = m.ParseRequest(c.Request)
		}
		if err == nil && c.Method == "GetProgress" {
			err = protojson.Unmarshal(c.Response, &progress)
		}
		if err != nil {
			t.Errorf("%s: %v", c.Method, err)
		}
	}
	if jobs := progress.GetJobs(); len(jobs) != 1 || jobs[0].GetTotal().GetFinished() != 3 || jobs[0].GetFailures()[0].GetErrorType() != "builtins.ValueError" {
		t.Errorf("the progress is %v", &progress)
	}
}

package submission

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"
)

// Never change testdata/v1.json: clusters have stored such records.
func TestARecordOfFormat1StillOpens(t *testing.T) {
	t.Parallel()
	sample, err := os.ReadFile("testdata/v1.json")
	if err != nil {
		t.Fatal(err)
	}
	got, err := Decode(sample)
	if err != nil {
		t.Fatal(err)
	}
	want := Record{
		Version:       1,
		UID:           "UID",
		Owner:         Owner{Node: "0a", Epoch: 3},
		Status:        Failed,
		Message:       "It has failed.",
		ErrorType:     CommandError,
		StopRequested: true,
		StartMS:       1000,
		EndMS:         2000,
		Node:          "0b",
		Driver:        &DriverInfo{ID: "0c", IP: "10.0.0.2", PID: "42"},
		ExitCode:      new(-9),
		Request: Request{
			Entrypoint:    "python train.py",
			SubmissionID:  "nightly",
			Metadata:      map[string]string{"owner": "me"},
			CPUs:          0.5,
			GPUs:          1,
			Memory:        1024,
			Resources:     map[string]float64{"disk": 2},
			LabelSelector: map[string]string{"zone": "a"},
			RuntimeEnv: RuntimeEnv{}.With("env_vars", map[string]string{"STAGE": "test"}).With("pip",
				[]string{"numpy"}).With("working_dir", "gcs://_ray_pkg_0123.zip"),
		},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestARecordOfAnotherFormatIsRefused(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		`{"version":3,"status":["a new shape"]}`: "newer version",
		`{"version":1,"status":"PAUSED"}`:        "corrupt",
		`{}`:                                     "corrupt",
		`{`:                                      "corrupt",
	} {
		if _, err := Decode([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want an error with %q", text, err, want)
		}
	}
}

func TestAnyOrderOfEventsLeadsToTheStatusOfTheModel(t *testing.T) {
	t.Parallel()
	events := []Event{
		Started{Node: "0b"}, DriverConnected{Driver: DriverInfo{ID: "0c"}}, StopRequested{},
		Exited{AtMS: 200}, Exited{AtMS: 200, Code: 3}, Aborted{AtMS: 50, Type: SupervisorDied},
	}
	rapid.Check(t, func(t *rapid.T) {
		r, want, stopping := New(Request{}, "UID", Owner{}, 100), Pending, false
		for _, e := range rapid.SliceOfN(rapid.SampledFrom(events), 1, 8).Draw(t, "events") {
			wasFinal, next := want.Final(), want
			switch e := e.(type) {
			case Started:
				next = Running
			case StopRequested:
				stopping = true
			case Exited:
				next = map[bool]Status{true: Succeeded, false: Failed}[e.Code == 0]
			case Aborted:
				next = Failed
			}
			if next.Final() && stopping {
				next = Stopped
			}
			if !wasFinal {
				want = next
			}
			after, changed := r.Apply(e)
			if _, again := after.Apply(e); again || changed == cmp.Equal(r, after) || wasFinal && changed {
				t.Fatalf("%#v: changed is %v, and %v when it is repeated: %s", e, changed, again, cmp.Diff(r, after))
			}
			if r = after; r.Status != want || (r.EndMS >= r.StartMS) != want.Final() ||
				(r.ErrorType != "") != (want == Failed) {
				t.Fatalf("after %#v: %+v, want %s", e, r, want)
			}
		}
	})
}

func TestTheOldestFinishedRecordsAreInExcess(t *testing.T) {
	t.Parallel()
	stored := func(id string, status Status, revision uint64) Stored {
		return Stored{Request: Request{SubmissionID: id}, Status: status, Revision: revision, Bytes: 10}
	}
	all := []Stored{
		stored("b", Failed, 3), stored("running", Running, 1), stored("c", Stopped, 4), stored("a", Succeeded, 2),
	}
	for _, c := range []struct {
		count, bytes int
		want         string
	}{{3, 30, ""}, {2, 30, "a"}, {3, 29, "a"}, {1, 30, "ba"}, {0, 30, "cba"}} {
		var got strings.Builder
		for _, s := range Excess(all, c.count, c.bytes) {
			got.WriteString(s.ID())
		}
		if got.String() != c.want {
			t.Errorf("with %d records and %d bytes: %q, want %q", c.count, c.bytes, got.String(), c.want)
		}
	}
}

// requests has the fields that are added to a valid request, with words of the error. The words are empty if the
// request stays valid.
var requests = map[string]string{
	`"runtime_env":null,"metadata":null,"entrypoint_num_cpus":null`:                                     "",
	`"submission_id":"a b:é","runtime_env":{"conda":null,"pip":["a"],"unknown":null,"_ray_commit":"a"}`: "",
	`"runtime_env":{"working_dir":"https://h/a.zip","py_modules":["gcs://a-1.0+b-py3.whl"]}`:            "",
	`"entrypoint_label_selector":{"a.io/b":"!in(c, d)","e":"exists()","f":"!g","h":""}`:                 "",
	`"entrypoint_label_selector":{"a":"in(b"}`:                                                          "a condition is",
	`"entrypoint_label_selector":{"a":"in()"}`:                                                          "a condition is",
	`"entrypoint_label_selector":{"a":"any(b)"}`:                                                        "a condition is",
	`"entrypoint_label_selector":{"a":"b,c"}`:                                                           "a condition is",
	`"entrypoint_label_selector":{"a=b":"c"}`:                                                           "white space",
	`"runtime_env":{"env_var":{}}`:                                                                      "did you mean env_vars?",
	`"runtime_env":{"env_vars":{"A":null}}`:                                                             "has no value",
	`"runtime_env":{"plugin":1}`:                                                                        "its fields are",
	`"metadata":{"mobula.dev/max-retries":"100","mobula.dev/retry-errors":"true"}`:                      "",
	`"metadata":{"mobula.dev/max-retries":"-1"}`:                                                        "from 0 to 100",
	`"metadata":{"mobula.dev/max-retries":"101"}`:                                                       "from 0 to 100",
	`"metadata":{"mobula.dev/retry-errors":"yes"}`:                                                      "true or false",
	`"metadata":{"mobula.dev/retry-errors":"true"}`:                                                     "needs a number of retries",
	`"entrypoint":" "`:                                    "entrypoint",
	`"entrypoint":"a\u0000"`:                              "NUL",
	`"submission_id":"a/b"`:                               "submission id",
	`"submission_id":".."`:                                "submission id",
	`"submission_id":"a\nb"`:                              "submission id",
	`"submission_id":"` + strings.Repeat("a", 201) + `"`:  "200 bytes",
	`"entrypoint_num_cpus":-1`:                            "entrypoint_num_cpus",
	`"entrypoint_num_gpus":1.5`:                           "whole number",
	`"entrypoint_memory":1e30`:                            "entrypoint_memory",
	`"entrypoint_resources":{"CPU":1}`:                    "entrypoint_num_cpus",
	`"entrypoint_resources":{"disk":-1}`:                  "disk",
	`"runtime_env":{"image_uri":"base"}`:                  "not supported",
	`"runtime_env":{"env_vars":{"A":1}}`:                  "object of strings",
	`"runtime_env":{"env_vars":{"A=B":""}}`:               "A=B",
	`"runtime_env":{"env_vars":{"MOBULA_ROLE":"worker"}}`: "belongs to Mobula",
	`"runtime_env":{"working_dir":"ftp://u:p@b/a"}`:       `"ftp://***@b/a" in runtime_env is not a gcs://`,
	`"runtime_env":{"py_modules":["gcs://../a.zip"]}`:     "package name",
}

func checkRequest(text string) error {
	r := Request{Entrypoint: "true", SubmissionID: "id"}
	if err := json.Unmarshal([]byte(text), &r); err != nil {
		return err
	}
	return r.Check()
}

func TestRequestsAreChecked(t *testing.T) {
	t.Parallel()
	for fields, want := range requests {
		if err := checkRequest("{" + fields + "}"); (err == nil) != (want == "") ||
			err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", fields, err, want)
		}
	}
}

func FuzzDecoders(f *testing.F) {
	f.Add(`{"version":1,"status":"RUNNING","request":{"runtime_env":{"env_vars":{"A":"B"}}}}`)
	for fields := range requests {
		f.Add("{" + fields + "}")
	}
	f.Fuzz(func(t *testing.T, text string) {
		_ = checkRequest(text) // It must not panic.
		if r, err := Decode([]byte(text)); err == nil {
			r.Request.RuntimeEnv = r.Request.RuntimeEnv.Redacted()
			if _, err := json.Marshal(r.Details()); err != nil {
				t.Error(err)
			}
		}
	})
}

func TestAnArchiveMayBeInABucketAndItsLoginIsNotShown(t *testing.T) {
	t.Parallel()
	env := RuntimeEnv{}.With("working_dir", "s3://key:secret@bucket/a.zip")
	if err := env.Check(); err != nil {
		t.Error(err)
	}
	if got := string(env.WithoutLogins()["working_dir"]); got != `"s3://***@bucket/a.zip"` {
		t.Errorf("the environment is shown with %s", got)
	}
}

func TestDetailsShowNoLogin(t *testing.T) {
	t.Parallel()
	const uri = "s3://key:s3cret@bucket/a"
	stored := Details{
		Entrypoint: "python a.py " + uri,
		Message:    uri,
		Metadata:   map[string]string{"input": uri},
		Earlier:    []Attempt{{Message: uri}},
	}
	if shown, _ := json.Marshal(stored.WithoutLogins()); strings.Count(string(shown), "s3://***@bucket/a") != 4 {
		t.Errorf("the details are shown as %s", shown)
	}
	if stored.Metadata["input"] != uri || stored.Earlier[0].Message != uri {
		t.Errorf("the stored details have changed: %v", stored)
	}
}

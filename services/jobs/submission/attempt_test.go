package submission

import (
	"errors"
	"os"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// Never change testdata/v2.json: clusters have stored such records.
func TestARecordOfFormat2KeepsEveryField(t *testing.T) {
	t.Parallel()
	sample, err := os.ReadFile("testdata/v2.json")
	r, errDecode := Decode(sample)
	encoded, errEncode := r.Encode()
	if err := errors.Join(err, errDecode, errEncode); err != nil || string(encoded)+"\n" != string(sample) {
		t.Fatalf("%s, %v", encoded, err)
	}
	if !r.MayRetry() || !r.Needs("UID-2-0/1") || r.Needs(r.SupervisorName(1)) || r.LogOf(1).Node != "0d" ||
		r.LogOf(2).Name != r.NewLog().Name {
		t.Errorf("got %+v", r)
	}
}

func TestRetriesAndTakeoversFollowTheModel(t *testing.T) {
	t.Parallel()
	names := []string{"place", "start", "take over", "lose", "kill", "fail", "time out", "succeed", "stop"}
	rapid.Check(t, func(t *rapid.T) {
		retries, onErrors := rapid.IntRange(0, 3).Draw(t, "retries"), rapid.Bool().Draw(t, "errors")
		r := New(Request{
			CPUs: 1,
			Metadata: map[string]string{
				MaxRetriesKey: strconv.Itoa(retries), RetryErrorsKey: strconv.FormatBool(onErrors),
			},
		}, "UID", Owner{}, 1)
		want, attempt, placed, stopping := Pending, 1, "", false
		var earlierTerms []Record
		for step := 0; step < 30 && !want.Final(); step++ {
			name := rapid.SampledFrom(names).Draw(t, "event")
			e := map[string]Event{
				"place":     Placed{Supervisor{Name: r.SupervisorName(step)}},
				"start":     Started{Node: "0b"},
				"take over": TakenOver{Placed: placed != ""},
				"lose":      Aborted{Type: SupervisorDied},
				"kill":      Exited{Code: 137},
				"fail":      Exited{Code: 1},
				"time out":  Aborted{Permanent: true},
				"succeed":   Exited{},
				"stop":      StopRequested{},
			}[name]
			for _, old := range earlierTerms {
				if _, changed := r.Apply(old.InTerm(e)); changed || r.Needs(old.SupervisorName(step)) {
					t.Fatalf("the term %s still counts in %s", old.Term(), r.Term())
				}
			}
			switch {
			case name == "place":
				if placed == "" && !stopping {
					placed = r.SupervisorName(step)
				}
			case name == "start":
				want = Running
			case name == "take over":
				earlierTerms = append(earlierTerms, r)
			case name == "stop":
				stopping = true
			case stopping:
				want = Stopped
			case name == "succeed":
				want = Succeeded
			case attempt <= retries && (name == "lose" || name == "kill" || name == "fail" && onErrors):
				attempt, placed, earlierTerms = attempt+1, "", append(earlierTerms, r)
			default:
				want = Failed
			}
			if r, _ = r.Apply(r.InTerm(e)); r.Status != want || r.Attempt() != attempt ||
				r.Needs(placed) != (placed != "" && !want.Final()) {
				t.Fatalf("got %+v, want %s in attempt %d with the supervisor %q", r, want, attempt, placed)
			}
		}
	})
}

func TestTheLargestRecordFitsIntoAKey(t *testing.T) {
	t.Parallel()
	id := strings.Repeat("a", 32)
	r := New(Request{
		Entrypoint: strings.Repeat("a", RequestBytesMax),
		Metadata:   map[string]string{MaxRetriesKey: strconv.Itoa(retriesMax)},
	}, id, Owner{Node: id}, 1)
	for !r.Status.Final() {
		for _, e := range []Event{
			Placed{}, Started{Node: id}, DriverConnected{DriverInfo{ID: id}}, Aborted{
				Type: SupervisorDied, Message: strings.Repeat("<", 8<<10),
			},
		} {
			r, _ = r.Apply(e)
		}
	}
	if encoded, err := r.Encode(); err != nil || len(encoded) > 1<<20 {
		t.Errorf("%d bytes, %v", len(encoded), err)
	}
}

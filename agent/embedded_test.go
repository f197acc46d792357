package agent_test

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/mobula-dev/mobula/agent"
)

func TestAnEmbeddedNodeGetsItsConfigurationAsText(t *testing.T) {
	t.Parallel()
	gpus, port := 2, 0
	want := agent.Config{
		Dir:         "d",
		CPUs:        1.5,
		GPUs:        &gpus,
		Memory:      3,
		Resources:   map[string]float64{"r": 1},
		StoreBytes:  4,
		Build:       "b",
		FinalOutput: true,
		MetricsPort: &port,
	}
	text, err := json.Marshal(want)
	if err != nil {
		t.Fatal(err)
	}
	var got agent.Config
	if err := json.Unmarshal(text, &got); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%+v arrives as %+v", want, got)
	}
}

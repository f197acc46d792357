package cluster

import (
	"errors"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/agent"
)

func TestOnlyTheFirstServerCreatesAClusterAndOnlyIfAllOthersHaveNone(t *testing.T) {
	t.Parallel()
	list := []string{"a:1", "b:1", "c:1"}
	empty := func(asked, is string, list ...string) answer {
		return answer{address: asked, NoCluster: &initialServer{Address: is, Servers: list}}
	}
	a, b, c := empty("a:1", "a:1", list...), empty("b:1", "b:1", list...), empty("c:1", "c:1", list...)
	for name, test := range map[string]struct {
		self    string
		answers []answer
		want    bool
		err     error
	}{
		"all have none":     {"a:1", []answer{b, c}, true, nil},
		"not the first":     {"b:1", []answer{a, c}, false, nil},
		"one is down":       {"a:1", []answer{b, {address: "c:1", err: errors.New("refused")}}, false, nil},
		"one has a cluster": {"a:1", []answer{b, {address: "c:1", Token: "t"}}, false, nil},
		"one has no majority": {
			"a:1", []answer{b, {address: "c:1", Problem: "no majority"}}, false, nil,
		},
		"an unknown answer": {"a:1", []answer{b, {address: "c:1"}}, false, nil},
		"one answers twice": {"a:1", []answer{b, empty("c:1", "b:1", list...)}, false, nil},
		"another order":     {"a:1", []answer{b, empty("c:1", "c:1", "c:1", "b:1", "a:1")}, false, errOtherList},
	} {
		self := &initialServer{Address: test.self, Servers: list}
		if got, err := self.mayCreate(test.answers); got != test.want || !errors.Is(err, test.err) {
			t.Errorf("%s: got %v, %v; want %v, %v", name, got, err, test.want, test.err)
		}
	}
}

func TestListOfInitialServersIsChecked(t *testing.T) {
	t.Parallel()
	if self, err := newInitialServer("b:6380", []string{"a:1", " b"}); err != nil || len(self.others()) != 1 {
		t.Errorf("a list with the default port: %+v, %v", self, err)
	}
	for _, list := range []string{"a,c", "b,b:6380", "b,"} {
		if _, err := newInitialServer("b:6380", strings.Split(list, ",")); err == nil {
			t.Errorf("%s is accepted", list)
		}
	}
}

func TestServerSecretIsChecked(t *testing.T) {
	t.Parallel()
	const secret = "0123456789abcdefghijkl"
	for want, cfg := range map[string]agent.Config{
		"need a server secret": {Servers: []string{"a"}},
		"fewer than":           {ServerSecret: secret[1:]},
		"must differ":          {ServerSecret: secret, SharedSecret: &agent.SharedSecret{Value: secret}},
	} {
		if err := checkServerSecret(&cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

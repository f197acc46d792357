package cluster

import "testing"

func TestOnlyServersOnThisMachinePassTheCheckForOneMachine(t *testing.T) {
	t.Parallel()
	for servers, want := range map[string]bool{ // The check only compares these addresses.
		"127.0.0.1:6380": true, "127.0.0.2,[::1]:1": true, "203.0.113.7:6380": false, "127.0.0.1:1, 203.0.113.7": false,
	} {
		if err := checkOneMachine(t.Context(), servers); (err == nil) != want {
			t.Errorf("%s: got %v", servers, err)
		}
	}
}

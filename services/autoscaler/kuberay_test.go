package autoscaler

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/services/autoscaler/decision"
)

// fakeAPIServer serves the RayCluster "space/c" and its pods, one pod on each page.
type fakeAPIServer struct {
	mu     sync.Mutex // guards the fields below
	token  string
	groups []map[string]any
	pods   []string // as JSON
}

func (s *fakeAPIServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var answer any
	switch query := r.URL.Query(); {
	case r.Header.Get("Authorization") != "Bearer "+s.token:
		http.Error(w, `{"message": "the token has expired"}`, http.StatusUnauthorized)
		return
	case r.URL.Path == "/api/v1/namespaces/space/pods" &&
		query.Get("labelSelector") == "ray.io/cluster=c,ray.io/node-type=worker":
		i, _ := strconv.Atoi(query.Get("continue"))
		page := map[string]any{}
		if answer = page; i < len(s.pods) {
			page["items"], page["metadata"] = []json.RawMessage{[]byte(s.pods[i])},
				map[string]string{"continue": strconv.Itoa(i + 1)}
		}
	case r.URL.Path != "/apis/ray.io/v1/namespaces/space/rayclusters/c":
		http.NotFound(w, r)
		return
	case r.Method == http.MethodPatch && !s.patch(r):
		http.Error(w, `{"message": "the patch does not apply"}`, http.StatusUnprocessableEntity)
		return
	default:
		answer = map[string]any{
			"spec": map[string]any{
				"workerGroupSpecs": s.groups, "autoscalerOptions": map[string]any{"idleTimeoutSeconds": 7},
			},
		}
	}
	_ = json.NewEncoder(w).Encode(answer)
}

// patch applies a JSON patch whose tests come first, and whose paths are fields of groups.
func (s *fakeAPIServer) patch(r *http.Request) bool {
	var operations []patchOperation
	if r.Header.Get("Content-Type") != "application/json-patch+json" ||
		json.NewDecoder(r.Body).Decode(&operations) != nil {
		return false
	}
	for _, o := range operations {
		index, field, _ := strings.Cut(strings.TrimPrefix(o.Path, "/spec/workerGroupSpecs/"), "/")
		i, err := strconv.Atoi(index)
		if err != nil || o.Op == "test" && !reflect.DeepEqual(s.groups[i][field], o.Value) {
			return false
		}
		s.groups[i][field] = o.Value
	}
	return true
}

func (s *fakeAPIServer) change(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *fakeAPIServer) wantSpec(t *testing.T, want string) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if got := fmt.Sprint(s.groups[0]["replicas"], " ", s.groups[0]["scaleStrategy"]); got != want {
		t.Fatalf("the group has %q, want %q", got, want)
	}
}

func workerPod(name, status string) string {
	return `{"metadata": {"name": "` + name + `", "labels": {"ray.io/group": "g"}}, "status": {` + status + `}}`
}

func startAPIServer(t *testing.T, groups string) (*fakeAPIServer, *KubeRay) {
	t.Helper()
	s, dir := &fakeAPIServer{token: "first"}, t.TempDir()
	if err := json.Unmarshal([]byte(groups), &s.groups); err != nil {
		t.Fatal(err)
	}
	server := httptest.NewTLSServer(s)
	t.Cleanup(server.Close)
	writeFile(t, filepath.Join(dir, "ca.crt"),
		string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	writeFile(t, filepath.Join(dir, "token"), "first\n")
	host, port, _ := net.SplitHostPort(server.Listener.Addr().String())
	k, err := NewKubeRay(KubeRayConfig{
		Name: "c", Namespace: "space", Host: host, Port: port, AccountDir: dir, StartTimeout: time.Minute,
	})
	if err != nil {
		t.Fatal(err)
	}
	k.api.client.Timeout = 2 * time.Minute // The machine may stall.
	t.Cleanup(k.Close)
	return s, k
}

func TestKubeRayScalesAGroupWithOnePatchForEachChange(t *testing.T) {
	t.Parallel()
	s, k := startAPIServer(t, `[{"groupName": "g", "replicas": 0, "minReplicas": 0, "maxReplicas": 5}]`)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	instancesOf(t, k, 0)
	must(k.Launch(t.Context(), "g", 3))
	s.wantSpec(t, "3 map[workersToDelete:[]]")
	instancesOf(t, k, 3) // The operator has created no pod yet.

	s.change(func() { s.pods = []string{workerPod("a", ""), workerPod("b", "")} })
	instances := instancesOf(t, k, 3)
	must(k.Terminate(t.Context(), instances[0]))
	must(k.Terminate(t.Context(), instances[2]))
	s.wantSpec(t, "1 map[workersToDelete:[a]]")
	instancesOf(t, k, 1)
	s.wantSpec(t, "1 map[workersToDelete:[a]]")
	s.change(func() { s.pods = s.pods[1:] })
	instancesOf(t, k, 1)
	s.wantSpec(t, "1 map[workersToDelete:[]]")

	s.change(func() { s.groups[0]["replicas"] = 0.0 }) // A user applies the manifest again.
	wantError(t, k.Launch(t.Context(), "g", 1), "422 Unprocessable Entity to PATCH: the patch does not apply")
	instancesOf(t, k, 1)
	must(k.Launch(t.Context(), "g", 1))
	s.wantSpec(t, "2 map[workersToDelete:[]]")

	s.change(func() { s.token = "second" })
	_, err := k.List(t.Context())
	wantError(t, err, "the token has expired")
	writeFile(t, k.api.tokenPath, "second")
	instancesOf(t, k, 2)
}

func TestKubeRayGroupsHaveWhatTheOperatorGivesTheirNodes(t *testing.T) {
	t.Parallel()
	const template = `"template": {"spec": {"containers": [{"resources": {"limits": {"cpu": "1500m", "memory": "2Gi", "nvidia.com/gpu": 1}}}]}}`
	s, k := startAPIServer(t, `[
		{"groupName": "g", "minReplicas": 1, "maxReplicas": 2147483647, `+template+`},
		{"groupName": "params", "maxReplicas": 2, "idleTimeoutSeconds": 9, `+template+`,
		 "rayStartParams": {"num-cpus": "8", "num-gpus": "0", "resources": "\"{\\\"disk\\\": 2}\"", "labels": "zone=a"}},
		{"groupName": "fields", "suspend": true, "replicas": 3, "resources": {"CPU": "3", "TPU": "4"}, "labels": {"zone": "b"}},
		{"groupName": "slice", "numOfHosts": 4, "replicas": 1},
		{"groupName": "broken", "rayStartParams": {"resources": "$RESOURCES"}}]`)
	s.change(func() {
		s.pods = []string{
			workerPod("a", `"conditions": [{"type": "PodScheduled", "status": "False", "message": "no GPU is free"}]`),
		}
	})
	inventory, err := k.List(t.Context())
	var got []string
	for _, g := range inventory.Groups {
		got = append(got, fmt.Sprintf("%s %d-%d {%v} zone=%s %v", g.Name, g.Min, g.Max, g.Resources, g.Labels["zone"],
			time.Duration(g.IdleTimeout)))
	}
	want := []string{
		"g 1-10000 {CPU 2, GPU 1, memory 2 GiB} zone= 7s", "params 0-2 {CPU 8, disk 2, memory 2 GiB} zone=a 9s",
		"fields 0-0 {CPU 3, TPU 4} zone=b 7s",
		"pod a cannot be scheduled: no GPU is free",
		"group slice is not scaled: replicas with several hosts (numOfHosts) are not supported",
		"group broken is not scaled: rayStartParams.resources is not a JSON object of numbers: $RESOURCES",
	}
	if got = append(got, inventory.Problems...); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %q, %v\nwant %q", got, err, want)
	}
	if want := []decision.Instance{{Name: "a", Group: "g"}}; !reflect.DeepEqual(inventory.Instances, want) {
		t.Errorf("the instances are %v", inventory.Instances)
	}
}

package main

import (
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestAutoscaleSaysWhatItCannotDo(t *testing.T) {
	t.Parallel()
	dir, config := newDir(t), filepath.Join(t.TempDir(), "autoscaler.yaml")
	if err := os.WriteFile(config, []byte("provider: local\ngroups: [{name: g, cpus: 1, max: 1}]"), 0o600); err != nil {
		t.Fatal(err)
	}
	want := func(code int, message string, args ...string) {
		t.Helper()
		if r := execute(t, args...); r.code != code || !strings.Contains(r.stdout+r.stderr, message) {
			t.Errorf("%v: want status %d and %q, got %+v", args, code, message, r)
		}
	}
	want(0, "is valid", "autoscale", "--check", "--config", "../../deploy/slurm/autoscaler.yaml")
	want(2, "name the configuration file", "autoscale")
	want(2, "cannot be combined", "autoscale", "--check", "--remove-nodes", "--config",
		"../../deploy/slurm/autoscaler.yaml")
	want(2, "give --cpus or --bundles", "autoscale", "request")
	want(2, "want a JSON array", "autoscale", "request", "--bundles", "GPU=1")
	want(1, "this is not a pod", "ray", "kuberay-autoscaler", "--cluster-name=a", "--cluster-namespace=b")
	want(1, "no node runs", "autoscale", "--config", config, "--address", dir)
	up(t, dir, "--no-dashboard")
	want(1, "is not a server of a cluster", "autoscale", "--config", config, "--address", dir)
	want(1, "accepts no other nodes", "autoscale", "request", "--cpus", "4", "--address", dir)
}

// The autoscaler's container shares only the network and the token with the head.
func TestKubeRayAutoscalerNeedsOnlyTheToken(t *testing.T) {
	t.Parallel()
	head, container := newRayMachine(t, rayTestToken), newRayMachine(t, rayTestToken)
	address, banner := head.startHead()
	must(t, "autoscale", "request", "--cpus", "5", "--address", submatch(t, dirInBanner, banner))
	_, headPort, _ := net.SplitHostPort(address)
	patches := make(chan string, 1)
	api := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); r.Method == http.MethodPatch {
			select {
			case patches <- string(body):
			default:
			}
		}
		_, _ = fmt.Fprintf(w, `{"spec": {"headGroupSpec": {"rayStartParams": {"port": %q}},
			"workerGroupSpecs": [{"groupName": "g", "maxReplicas": 9, "rayStartParams": {"num-cpus": "2"}}]}}`,
			headPort)
	}))
	t.Cleanup(api.Close)
	for name, text := range map[string][]byte{
		"token":  []byte("t"),
		"ca.crt": pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: api.Certificate().Raw}),
	} {
		if err := os.WriteFile(filepath.Join(container.home, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	host, port, _ := net.SplitHostPort(api.Listener.Addr().String())
	p := container.with("KUBERNETES_SERVICE_HOST="+host, "KUBERNETES_SERVICE_PORT="+port).spawn(
		"kuberay-autoscaler", "--cluster-name", "c", "--cluster-namespace", "n",
		"--service-account-dir", container.home)
	select {
	case patch := <-patches:
		if !strings.Contains(patch, `/replicas","value":2}`) {
			t.Errorf("the patch is %s", patch)
		}
	case <-time.After(2 * waitLimit):
		t.Error("the RayCluster was not patched")
	}
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Error(err)
	}
	p.exitsWith(0)
	if t.Failed() {
		t.Log(&p.stderr)
	}
}

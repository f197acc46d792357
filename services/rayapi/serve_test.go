package rayapi

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// The test program stands in for Python if it gets Python's arguments. It does what the words in a file say.
//
//nolint:gochecknoinits // The testing package would refuse the arguments.
func init() {
	if len(os.Args) < 2 || os.Args[1] != "-m" {
		return
	}
	input := bufio.NewReader(os.Stdin)
	file, _ := input.ReadString('\n')
	if _, fifo, found := strings.Cut(file, `"import_path":"waits for `); found {
		fifo, _, _ = strings.Cut(fifo, `"`)
		_, _ = os.ReadFile(fifo)
	}
	switch {
	case strings.Contains(file, "crashes"):
		fmt.Fprintln(os.Stderr, "No module named mobula")
		os.Exit(1)
	case strings.Contains(file, "invalid"):
		_, _ = fmt.Fprintln(os.Stdout, `{"error":"no such option"}`)
	default:
		_, _ = fmt.Fprintln(os.Stdout, "{}")
		if _, _ = input.ReadString('\n'); strings.Contains(file, "hangs") {
			_, _ = input.ReadString('\n')
		}
		_, _ = fmt.Fprintln(os.Stdout, `{"error":"there is no module shop"}`)
	}
	os.Exit(0)
}

// withoutServe is a control plane in which Mobula's Serve has no state.
type withoutServe struct {
	mobulav1.ControlPlaneServiceClient

	rayKeys []string // are listed one to a page
}

func (c withoutServe) ListRecords(
	_ context.Context, r *mobulav1.ListRecordsRequest, _ ...grpc.CallOption,
) (*mobulav1.ListRecordsResponse, error) {
	page := len(r.GetPageToken())
	if page == len(c.rayKeys) {
		return &mobulav1.ListRecordsResponse{}, nil
	}
	record := &mobulav1.Record{Kind: &mobulav1.Record_Key{Key: &mobulav1.KeyRecord{Key: c.rayKeys[page]}}}
	return &mobulav1.ListRecordsResponse{Records: []*mobulav1.Record{record}, NextPageToken: make([]byte, page+1)}, nil
}

func (withoutServe) GetRecords(
	context.Context, *mobulav1.GetRecordsRequest, ...grpc.CallOption,
) (*mobulav1.GetRecordsResponse, error) {
	return &mobulav1.GetRecordsResponse{Records: []*mobulav1.Record{{}}}, nil
}

func (fakeNode) GetStatus(
	context.Context, *mobulav1.GetStatusRequest, ...grpc.CallOption,
) (*mobulav1.GetStatusResponse, error) {
	return &mobulav1.GetStatusResponse{
		Node: &mobulav1.NodeInfo{Record: &mobulav1.NodeRecord{Ref: &mobulav1.NodeRef{NodeId: []byte{0xab}}}},
	}, nil
}

func openServe(t *testing.T, python string) *serveAPI {
	t.Helper()
	start := func(cmd *exec.Cmd) (func() error, error) { return cmd.Wait, cmd.Start() }
	launcher := pythonLauncher{python: python, nodeDir: t.TempDir(), control: withoutServe{}, startTool: start}
	s := &serveAPI{
		node:     fakeNode{},
		control:  withoutServe{},
		deployer: newDeployer(launcher, slog.New(slog.DiscardHandler)),
		reader:   newDetailsReader(launcher),
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

const get, noApplications = "GET " + servePath, `"applications":{}`

func put(importPath string) string {
	return "PUT " + servePath + ` {"applications":[{"import_path":"` + importPath +
		`","runtime_env":` + secretEnv + `}]}`
}

func TestServesStateNeedsNoPythonUntilServeRuns(t *testing.T) {
	t.Parallel()
	h := routesAs(httproute.Write, openServe(t, filepath.Join(t.TempDir(), "python")))
	want(t, h, 200, noApplications, get+"?api_type=declarative")
	want(t, h, 200, "", "DELETE "+servePath)
	want(t, h, 400, "api_type", get+"?api_type=other")
	want(t, h, 400, "JSON", "PUT "+servePath+" {")
	want(t, h, 400, "JSON", "PUT "+servePath+" []")
	want(t, h, 413, "", "PUT "+servePath+" "+strings.Repeat(" ", configBytesMax+1))
	want(t, h, 503, "MOBULA_PYTHON", put("shop:app"))
}

func TestRaysServeIsFoundWhicheverNamespaceHasStartedIt(t *testing.T) {
	t.Parallel()
	for key, wanted := range map[string]string{
		"ray-serve-serve-serve-logging-config-checkpoint": "ray",
		"ray-serve-shop-serve-logging-config-checkpoint":  "ray",
		"ray-serve-shop-serve-endpoint-state-checkpoint":  "",
	} {
		if got, err := runningServe(t.Context(),
			withoutServe{rayKeys: []string{"ray-serve-other", key}}); got != wanted || err != nil {
			t.Errorf("with the key %s, runningServe returned %q and %v, want %q", key, got, err, wanted)
		}
	}
}

func TestOnlyAValidFileOrAShutdownInterruptsAnImport(t *testing.T) {
	t.Parallel()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	s := openServe(t, self)
	h := routesAs(httproute.Write, s)
	want(t, h, 200, "", put("hangs:app"))
	importing := s.deployer.unsubmitted()
	want(t, h, 200, "", put("hangs:app"))
	want(t, h, 400, "no such option", put("invalid:app"))
	want(t, h, 503, "No module named mobula", put("crashes:app"))
	want(t, h, 200, `"status":"DEPLOYING"`, get)
	if s.deployer.unsubmitted() != importing {
		t.Error("the import was started again")
	}

	want(t, h, 200, "", put("shop:app"))
	wait.Until(t, "the deployment fails", func() bool {
		return strings.Contains(want(t, h, 200, "shop:app", get), "DEPLOY_FAILED")
	})
	want(t, h, 200, `"message":"there is no module shop"`, get)
	want(t, h, 200, `"controller_info":{"node_id":"ab"}`, get)
	want(t, h, 200, noApplications, get+"?api_type=imperative")
	want(t, routesAs(httproute.Read, s), 200, `"KEY":"(hidden)"`, get)
	want(t, h, 200, `"KEY":"s3cret"`, get)

	want(t, h, 200, "", put("hangs:app"))
	want(t, h, 200, "", "DELETE "+servePath)
	want(t, h, 200, noApplications, get)
}

func TestAFileIsDeployedEvenIfItsSenderCannotWaitForTheCheck(t *testing.T) {
	t.Parallel()
	self, err := os.Executable()
	fifo := filepath.Join(t.TempDir(), "fifo")
	if err := errors.Join(err, syscall.Mkfifo(fifo, 0o600)); err != nil {
		t.Fatal(err)
	}
	d, config := openServe(t, self).deployer, Row{"applications": []any{Row{"import_path": "waits for " + fifo}}}
	ctx, giveUp := context.WithCancel(t.Context())
	first := make(chan error, 1)
	go func() { first <- d.deploy(ctx, config) }()
	// The check has started when this returns, and finishes when the file is closed.
	checking, err := os.OpenFile(fifo, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	giveUp()
	if err := errors.Join(<-first, checking.Close()); !errors.Is(err, context.Canceled) {
		t.Fatalf("the first request has returned %v", err)
	}
	wait.Until(t, "the import has run", func() bool { return d.unsubmitted() != nil && d.unsubmitted().failure != "" })
	if err := d.deploy(t.Context(), config); err != nil { // Its check never finishes.
		t.Error(err)
	}
}

func TestNoRoleSeesTheLoginsOfAServeFile(t *testing.T) {
	t.Parallel()
	s := openServe(t, "")
	const config = `{"applications":[{"args":{"db":"postgres://me:s3cret@db/shop"},"runtime_env":{"working_dir":"https://host/a.zip?a=1&sig=s3cret"}}]}`
	s.deployer.status = &fileStatus{
		config: []byte(config), received: time.Unix(1, 0), failure: "https://me:s3cret@host/model was not found",
	}
	for _, role := range []httproute.Role{httproute.Read, httproute.Submit, httproute.Write} {
		if answer := want(t, routesAs(role, s), 200, `"working_dir":"https://host/a.zip?***"`,
			get); strings.Contains(answer, "s3cret") {
			t.Errorf("the role %v gets %s", role, answer)
		}
	}
}

func TestAnImportChangesOnlyTheStatusOfWhatItChanges(t *testing.T) {
	t.Parallel()
	const config = `{"applications":[{"name":"same"},{"name":"changed","args":{"a":1}},{"name":"later"}]}`
	for failure, expected := range map[string]string{
		"": "RUNNING DEPLOYING DEPLOYING", "refused": "DEPLOY_FAILED DEPLOY_FAILED RUNNING",
	} {
		running := func(entry Row, at float64) Row {
			return Row{"status": "RUNNING", "deployed_app_config": entry, "last_deployed_time_s": at}
		}
		apps := Row{
			"same":    running(Row{"name": "same"}, 1),
			"changed": running(Row{"name": "changed"}, 1),
			"later":   running(nil, 3),
		}
		(&fileStatus{
			config: []byte(config), received: time.Unix(2, 0), failure: failure,
		}).addTo(Row{"applications": apps})
		if got := fmt.Sprintf("%s %s %s", cell[Row](apps, "same")["status"], cell[Row](apps, "changed")["status"],
			cell[Row](apps, "later")["status"]); got != expected {
			t.Errorf("with the failure %q: got %s, want %s", failure, got, expected)
		}
	}
}

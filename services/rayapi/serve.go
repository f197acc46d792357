package rayapi

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"os"
	"strings"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/internal/redact"
)

const (
	// servePath is the path of all three Serve routes.
	servePath = "/api/serve/applications"
	// configBytesMax limits a configuration file. Serve's controller stores less than that.
	configBytesMax = 1 << 20 // limits.md: serveConfig
	// serveTimeout limits the time for checking a file or reading the state.
	serveTimeout = time.Minute
	// Serve runs for as long as this key exists in the control plane.
	serveNamespace, serveStateKey = "mobula.dev/serve", "state"
	// Ray's own Serve runs for as long as a key with this prefix and suffix exists. Between them is the namespace of
	// the job that has started it. Its controller has the same name as Mobula's, so the name cannot tell them apart.
	rayServeNamespace, rayServePrefix, rayServeSuffix = "ray.internal_kv/serve", "ray-serve-", "-serve-logging-config-checkpoint"
)

// serveAPI serves the routes of Serve.
type serveAPI struct {
	node     mobulav1.NodeServiceClient
	control  mobulav1.ControlPlaneServiceClient
	deployer *deployer
	reader   *detailsReader
}

// ServeOpener returns the function that starts the Serve routes. Applications without a working directory are imported
// from workDir.
func ServeOpener(workDir string) httproute.Open {
	return func(host httproute.Host) (httproute.Service, error) {
		python := pythonLauncher{
			python:    cmp.Or(os.Getenv("MOBULA_PYTHON"), "python3"),
			nodeDir:   host.Dir,
			workDir:   workDir,
			startTool: host.StartTool,
		}
		python.control = mobulav1.NewControlPlaneServiceClient(host.Conn)
		return &serveAPI{
			node: mobulav1.NewNodeServiceClient(host.Conn), control: python.control,
			deployer: newDeployer(python, host.Logger), reader: newDetailsReader(python),
		}, nil
	}
}

// Routes implements httproute.Service.
func (s *serveAPI) Routes() []httproute.Route {
	return []httproute.Route{
		{Pattern: "GET " + servePath, Role: httproute.Read, Handler: s.get},
		{Pattern: "PUT " + servePath, Role: httproute.Write, Handler: s.put},
		{Pattern: "DELETE " + servePath, Role: httproute.Write, Handler: s.delete},
	}
}

// Close implements httproute.Service. Serve keeps running.
func (s *serveAPI) Close() error {
	s.deployer.close()
	s.reader.close()
	return nil
}

func (s *serveAPI) put(w http.ResponseWriter, r *http.Request) {
	var config Row
	if !httproute.ReadJSON(w, r, configBytesMax, &config) {
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), serveTimeout)
	defer cancel()
	err := s.deployer.deploy(ctx, config)
	if refused, ok := errors.AsType[*refusedError](err); ok {
		err = badRequest("The configuration is not valid: %s", redact.URLs(refused.Error()))
	}
	if err != nil {
		respondPlain(w, err)
	}
}

func (s *serveAPI) delete(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), timeoutMax)
	defer cancel()
	if err := s.deployer.shutDown(ctx, s.runs); err != nil {
		respondPlain(w, err)
	}
}

func (s *serveAPI) get(w http.ResponseWriter, r *http.Request) {
	source := r.URL.Query().Get("api_type")
	if source != "" && source != "declarative" && source != "imperative" {
		respondPlain(w, badRequest("api_type is %.40q, but must be declarative or imperative.", source))
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), serveTimeout)
	defer cancel()
	details, err := s.details(ctx)
	if err != nil {
		respondPlain(w, err)
		return
	}
	applications := cell[Row](details, "applications")
	for name := range applications {
		if source != "" && cell[Row](applications, name)["source"] != source {
			delete(applications, name)
		}
	}
	if underKubeRay() {
		delayRunningStatus(applications, time.Now())
	}
	if hidesEnvVars(r) {
		for name := range applications { // An application may have the name of a key that is hidden.
			hideEnvVars(cell[Row](applications, name)["deployed_app_config"])
		}
	}
	httproute.WriteJSON(w, http.StatusOK, withoutLogins(details))
}

// runs reports whether Serve runs. That needs no Python.
func (s *serveAPI) runs(ctx context.Context) (bool, error) {
	libraries, err := runningServe(ctx, s.control)
	return libraries != "", err
}

// runningServe returns whose Serve runs on the cluster: "mobula", "ray", or "" for neither.
func runningServe(ctx context.Context, control mobulav1.ControlPlaneServiceClient) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, serveTimeout)
	defer cancel()
	key := &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_KEYS, Namespace: serveNamespace, Name: serveStateKey}
	found, err := control.GetRecords(ctx, &mobulav1.GetRecordsRequest{Keys: []*mobulav1.RecordKey{key}})
	if err != nil {
		return "", err
	}
	if records := found.GetRecords(); len(records) > 0 && records[0].GetKey() != nil {
		return "mobula", nil
	}
	prefix := &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_KEYS, Namespace: rayServeNamespace, Name: rayServePrefix}
	for token := []byte(nil); ; {
		page, err := control.ListRecords(ctx,
			&mobulav1.ListRecordsRequest{Prefix: prefix, KeysOnly: true, PageToken: token})
		if err != nil {
			return "", err
		}
		for _, record := range page.GetRecords() {
			if strings.HasSuffix(record.GetKey().GetKey(), rayServeSuffix) {
				return "ray", nil
			}
		}
		if token = page.GetNextPageToken(); len(token) == 0 {
			return "", nil
		}
	}
}

// details returns the state of Serve, with the applications of a file that the controller does not have.
// It asks the controller, because a status in a key would cost a write for each change, and would still say RUNNING
// after the controller has died.
func (s *serveAPI) details(ctx context.Context) (Row, error) {
	// It is read first: a file that is submitted meanwhile must not be missing from both.
	unsubmitted := s.deployer.unsubmitted()
	runs, err := s.runs(ctx)
	var details Row
	if runs {
		details, err = s.reader.read(ctx)
		if details == nil && err == nil { // The program may have been started for the other implementation of Serve.
			details, err = s.reader.read(ctx)
		}
	}
	if err != nil {
		return nil, err
	}
	if details == nil {
		details = Row{"controller_info": Row{}, "proxies": Row{}, "applications": Row{}, "target_capacity": nil}
	}
	if unsubmitted == nil {
		return details, nil
	}
	if controller := cell[Row](details, "controller_info"); len(controller) == 0 {
		// Ray's "serve shutdown" does nothing unless the controller has a node, and it must be able to withdraw the
		// file.
		own, err := s.node.GetStatus(ctx, &mobulav1.GetStatusRequest{})
		if err != nil {
			return nil, err
		}
		controller["node_id"] = hexOrNull(own.GetNode().GetRecord().GetRef().GetNodeId())
	}
	unsubmitted.addTo(details)
	return details, nil
}

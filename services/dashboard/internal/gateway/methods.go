package gateway

import (
	"bytes"
	"fmt"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	serversv1 "github.com/mobula-dev/mobula/gen/mobula/servers/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// callTimeout limits a call. A node waits three seconds for each of its peers.
const callTimeout = 15 * time.Second // limits.md: dashboardCallTime

// requester is who asks when the dashboard stops a job, a task or an actor.
const requester = "a user of the dashboard"

// service lists the methods of one gRPC service that the dashboard may call. A method that is not listed cannot be
// called.
type service struct {
	descriptor protoreflect.ServiceDescriptor
	reads      []string
	writes     []string
}

func allowed() []service {
	return []service{
		{
			descriptor: mobulav1.File_mobula_v1_state_proto.Services().ByName("NodeService"),
			reads: []string{
				"GetStatus", "GetClock", "ListTasks", "SummarizeTasks", "ListActors", "ListObjects", "ListNodes",
				"ListJobs", "ListWorkers", "ListPlacementGroups", "ListRuntimeEnvs", "ListEvents", "ListLogs",
				"ReadLog", "Explain",
			},
			writes: []string{"Drain"},
		},
		{
			descriptor: mobulav1.File_mobula_v1_activity_proto.Services().ByName("ActivityService"),
			reads:      []string{"GetProgress", "GetWaiting", "GetTaskStream", "GetTask", "GetUsage"},
		},
		{
			descriptor: mobulav1.File_mobula_v1_inspect_proto.Services().ByName("InspectService"),
			reads:      []string{"SearchLogs", "SummarizeMemory", "SampleStacks", "ListLibraries"},
			writes:     []string{"Stop"},
		},
		{
			descriptor: serversv1.File_mobula_servers_v1_servers_proto.Services().ByName("ServersService"),
			reads:      []string{"ListServers"},
		},
	}
}

// Method is an RPC that the dashboard may call.
type Method struct {
	// Name is the method's name without its service.
	Name string
	// Writes says that the method changes the cluster.
	Writes bool

	path              string
	request, response protoreflect.MessageType
	hasRuntimeEnv     bool // the response has a field for a runtime environment, at some depth
}

// methods holds the allowed methods by name. It is built on first use, which keeps the start of a node fast.
var methods = sync.OnceValue(func() map[string]*Method {
	all := make(map[string]*Method)
	for _, s := range allowed() {
		for _, name := range s.reads {
			all[name] = newMethod(s.descriptor, name, false)
		}
		for _, name := range s.writes {
			all[name] = newMethod(s.descriptor, name, true)
		}
	}
	return all
})

func newMethod(s protoreflect.ServiceDescriptor, name string, writes bool) *Method {
	d := s.Methods().ByName(protoreflect.Name(name))
	m := &Method{Name: name, Writes: writes, path: fmt.Sprintf("/%s/%s", s.FullName(), name)}
	// The package that declares a service also registers its messages.
	m.request, _ = protoregistry.GlobalTypes.FindMessageByName(d.Input().FullName())
	m.response, _ = protoregistry.GlobalTypes.FindMessageByName(d.Output().FullName())
	m.hasRuntimeEnv = hasRuntimeEnv(d.Output(), make(map[protoreflect.FullName]bool))
	return m
}

// Lookup returns the allowed method with a name.
func Lookup(name string) (*Method, error) {
	if m := methods()[name]; m != nil {
		return m, nil
	}
	return nil, Errorf(NotFound, "The dashboard has no method %.100q.", name)
}

// For returns the allowed method that takes a request of this type.
func For(request proto.Message) (*Method, error) {
	name := request.ProtoReflect().Descriptor().FullName()
	for _, m := range methods() {
		if m.request.Descriptor().FullName() == name {
			return m, nil
		}
	}
	return nil, Errorf(NotFound, "The dashboard has no method that takes %s.", name)
}

// ParseRequest reads a request from JSON. An empty text is the empty request.
func (m *Method) ParseRequest(text []byte) (proto.Message, error) {
	request := m.request.New().Interface()
	if len(bytes.TrimSpace(text)) == 0 {
		return request, nil
	}
	if err := protojson.Unmarshal(text, request); err != nil {
		return nil, Errorf(InvalidArgument, "The request of %s is not valid: %.300v", m.Name, err.Error())
	}
	if stop, ok := request.(*mobulav1.StopRequest); ok {
		stop.Requester = requester // The program's error names the requester, so a viewer may not choose the name.
	}
	return request, nil
}

// timeoutOf returns the time limit of a call.
func timeoutOf(request proto.Message) time.Duration {
	if profile, ok := request.(*mobulav1.SampleStacksRequest); ok {
		return callTimeout + time.Duration(profile.GetDurationMs())*time.Millisecond
	}
	return callTimeout
}

// outcome returns the sentence that a message needs when a call got no answer.
func (m *Method) outcome() string {
	if m.Writes {
		return " The action may have been carried out."
	}
	return ""
}

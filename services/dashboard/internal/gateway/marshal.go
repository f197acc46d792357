package gateway

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"strconv"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// spanBytes is about the length of a span in JSON.
const spanBytes = 176

// Marshal returns a message in protobuf's JSON form.
//
// A task stream has up to 10,000 spans, and an open page asks for it every second. Encoding those by reflection would
// be most of what the page costs its node, so they are written directly.
func Marshal(m proto.Message) ([]byte, error) {
	stream, ok := m.(*mobulav1.GetTaskStreamResponse)
	if !ok || len(stream.GetLanes()) == 0 {
		return protojson.Marshal(m)
	}
	text, err := openObject(&mobulav1.GetTaskStreamResponse{
		FromUnixNs:   stream.GetFromUnixNs(),
		ToUnixNs:     stream.GetToUnixNs(),
		TasksOmitted: stream.GetTasksOmitted(),
		Coverage:     stream.GetCoverage(),
	})
	if err != nil {
		return nil, err
	}
	spans := 0
	for _, l := range stream.GetLanes() {
		spans += len(l.GetSpans()) + 1
	}
	b, names := append(append(make([]byte, 0, len(text)+spans*spanBytes), text...), `"lanes":[`...),
		make(map[string][]byte)
	for _, l := range stream.GetLanes() {
		if text, err = openObject(&mobulav1.TaskLane{
			NodeId: l.GetNodeId(), WorkerId: l.GetWorkerId(), Pid: l.GetPid(), Lane: l.GetLane(),
		}); err != nil {
			return nil, err
		}
		b = append(append(b, text...), `"spans":[`...)
		for _, s := range l.GetSpans() {
			if names[s.GetFunction()] == nil {
				names[s.GetFunction()], _ = json.Marshal(s.GetFunction()) // Strings always encode.
			}
			b = append(appendSpan(b, s, names[s.GetFunction()]), ',')
		}
		b = append(bytes.TrimSuffix(b, []byte(",")), "]},"...)
	}
	return append(bytes.TrimSuffix(b, []byte(",")), "]}"...), nil
}

// openObject returns a message in JSON without its closing brace, so that a field can be appended.
func openObject(m proto.Message) ([]byte, error) {
	text, err := protojson.Marshal(m)
	if text = bytes.TrimSuffix(text, []byte("}")); len(text) > len("{") {
		text = append(text, ',')
	}
	return text, err
}

// appendSpan appends a span. function is the name of its function in JSON.
func appendSpan(b []byte, s *mobulav1.TaskSpan, function []byte) []byte {
	b = strconv.AppendInt(append(b, `{"begunUnixNs":"`...), s.GetBegunUnixNs(), 10)
	b = strconv.AppendInt(append(b, `","lengthNs":"`...), s.GetLengthNs(), 10)
	b = strconv.AppendInt(append(b, `","busyNs":"`...), s.GetBusyNs(), 10)
	b = base64.StdEncoding.AppendEncode(append(b, `","taskId":"`...), s.GetTaskId())
	b = strconv.AppendUint(append(b, `","count":`...), uint64(s.GetCount()), 10)
	b = append(append(b, `,"function":`...), function...)
	if s.GetFailed() > 0 {
		b = strconv.AppendUint(append(b, `,"failed":`...), uint64(s.GetFailed()), 10)
	}
	if s.GetRunning() {
		b = append(b, `,"running":true`...)
	}
	return append(b, '}')
}

// Protofilter runs a protoc plugin for only some of the schemas. A template of buf cannot choose files for a single
// plugin. It also shortens the methods UnmarshalVT and UnmarshalVTUnsafe, because the linker keeps them in every user's
// program.
//
// Usage:
//
//	protofilter FILE[,FILE...] PLUGIN [ARGUMENT...]
package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/pluginpb"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "protofilter:", err)
		os.Exit(1) //nolint:forbidigo // This is main.
	}
}

func run(args []string) error {
	if len(args) < 2 {
		return errors.New("usage: protofilter FILE[,FILE...] PLUGIN [ARGUMENT...]")
	}
	files := strings.Split(args[0], ",")
	encoded, err := io.ReadAll(os.Stdin)
	if err != nil {
		return fmt.Errorf("read the request: %w", err)
	}
	var request pluginpb.CodeGeneratorRequest
	if err = proto.Unmarshal(encoded, &request); err != nil {
		return fmt.Errorf("decode the request: %w", err)
	}
	request.FileToGenerate = slices.DeleteFunc(request.FileToGenerate, func(file string) bool {
		return !slices.Contains(files, file)
	})
	if encoded, err = proto.Marshal(&request); err != nil {
		return fmt.Errorf("encode the request: %w", err)
	}
	plugin := exec.Command(args[1], args[2:]...)
	plugin.Stdin, plugin.Stderr = bytes.NewReader(encoded), os.Stderr
	if encoded, err = plugin.Output(); err != nil {
		return fmt.Errorf("run %s: %w", strings.Join(args[1:], " "), err)
	}
	var response pluginpb.CodeGeneratorResponse
	if err = proto.Unmarshal(encoded, &response); err != nil {
		return fmt.Errorf("decode the response: %w", err)
	}
	for _, file := range response.GetFile() {
		file.Content = new(shortenUnsafe(file.GetContent()))
		if strings.HasSuffix(file.GetName(), "controlplane_vtproto.pb.go") {
			file.Content = new(shortenRPCs(file.GetContent()))
		}
		if strings.HasSuffix(file.GetName(), "value_vtproto.pb.go") {
			file.Content = new(file.GetContent() + sharedFunctions)
		}
		file.Content = new(shortenErrors(shortenVarints(file.GetContent())))
	}
	if encoded, err = proto.Marshal(&response); err != nil {
		return fmt.Errorf("encode the response: %w", err)
	}
	_, err = os.Stdout.Write(encoded)
	return err
}

// decodedInPlace are the messages on the path of every task, which Mobula decodes without copying their strings and
// bytes.
var decodedInPlace = []string{"Block", "Execute", "RefArg", "Release", "ResolvedArg", "Result", "Submit", "Value"}

var unsafeMethod = regexp.MustCompile(`(?ms)^func \(m \*(\w+)\) UnmarshalVTUnsafe\(dAtA \[\]byte\) error \{\n.*?\n\}$`)

// shortenUnsafe makes the UnmarshalVTUnsafe of all other messages call UnmarshalVT. Those methods are public, so they
// must stay, and the linker keeps them in every user's program.
func shortenUnsafe(source string) string {
	source = unsafeMethod.ReplaceAllStringFunc(source, func(method string) string {
		if slices.Contains(decodedInPlace, unsafeMethod.FindStringSubmatch(method)[1]) {
			return method
		}
		signature, _, _ := strings.Cut(method, "\n")
		return signature + "\n\treturn m.UnmarshalVT(dAtA)\n}"
	})
	if !strings.Contains(source, "unsafe.") {
		source = strings.Replace(source, "\tunsafe \"unsafe\"\n", "", 1)
	}
	return source
}

var rpcMethod = regexp.MustCompile(
	`(?ms)^(func \(m \*(?:\w+Request|\w+Response|Room|NodeLoad|BundleDemand)\) UnmarshalVT\(dAtA \[\]byte\) error \{\n).*?\n\}$`,
)

// shortenRPCs makes the UnmarshalVT of the control plane's requests and responses use reflection, as gRPC does for them
// anyway. Only the messages of the log and of snapshots need the generated code.
func shortenRPCs(source string) string {
	source = rpcMethod.ReplaceAllString(source,
		"${1}\treturn proto.UnmarshalOptions{Merge: true}.Unmarshal(dAtA, m)\n}")
	return strings.Replace(source, "\tprotoimpl \"", "\tproto \"google.golang.org/protobuf/proto\"\n\tprotoimpl \"", 1)
}

var varintLoop = regexp.MustCompile(
	`(?s)(\t+)for shift := uint\(0\); ; shift \+= 7 \{\n.*?\n\t+([\w.]+) \|= ([\w.]+)\(b&0x7F\) << shift\n.*?break\n\t+\}\n\t+\}\n`,
)

// decodedOften are the messages on the path of every task whose strings and bytes are copied.
var decodedOften = []string{"Done", "Execute", "Put", "Result"}

var copyingMethod = regexp.MustCompile(`(?ms)^func \(m \*(\w+)\) UnmarshalVT\(dAtA \[\]byte\) error \{\n.*?\n\}$`)

// shortenVarints makes the decoders share the loop that reads a varint. That costs a call, so it is only for messages
// off the path of tasks.
func shortenVarints(source string) string {
	return copyingMethod.ReplaceAllStringFunc(source, func(method string) string {
		if slices.Contains(decodedOften, copyingMethod.FindStringSubmatch(method)[1]) {
			return method
		}
		return varintLoop.ReplaceAllString(method,
			"${1}if varint, err := readVarint(dAtA, &iNdEx); err != nil {\n${1}\treturn err\n${1}} else {\n"+
				"${1}\t${2} |= ${3}(varint)\n${1}}\n")
	})
}

var (
	wireTypeCall = regexp.MustCompile(`fmt\.Errorf\("proto: wrong wireType = %d for field (\w+)", wireType\)`)
	tagChecks    = regexp.MustCompile(
		`if wireType == 4 \{\n\t+return fmt\.Errorf\("proto: (\w+): wiretype end group.*\n\t+\}\n\t+if fieldNum <= 0 \{\n(\t+)return .*`,
	)
)

// sharedFunctions is added to one file of the generated package.
const sharedFunctions = `
//go:noinline
func wireTypeError(wireType int, field string) error {
	return fmt.Errorf("proto: wrong wireType = %d for field %s", wireType, field)
}

//go:noinline
func tagError(tag uint64, message string) error {
	if tag&0x7 == 4 {
		return fmt.Errorf("proto: %s: wiretype end group for non-group", message)
	}
	return fmt.Errorf("proto: %s: illegal tag %d (wire type %d)", message, int32(tag>>3), tag)
}

//go:noinline
func readVarint(data []byte, at *int) (v uint64, err error) {
	for shift := uint(0); shift < 64; shift += 7 {
		if *at >= len(data) {
			return 0, io.ErrUnexpectedEOF
		}
		b := data[*at]
		*at++
		if v |= uint64(b&0x7F) << shift; b < 0x80 {
			return v, nil
		}
	}
	return 0, protohelpers.ErrIntOverflow
}
`

// shortenErrors makes all messages share the code that reports a wrong wire type or tag. The text of the errors stays
// the same.
func shortenErrors(source string) string {
	source = wireTypeCall.ReplaceAllString(source, `wireTypeError(wireType, "$1")`)
	source = tagChecks.ReplaceAllString(source,
		"if wireType == 4 || fieldNum <= 0 {\n${2}return tagError(wire, \"${1}\")")
	if !strings.Contains(source, "fmt.") {
		source = strings.Replace(source, "\tfmt \"fmt\"\n", "", 1)
	}
	return source
}

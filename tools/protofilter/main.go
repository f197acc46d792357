// Protofilter runs a protoc plugin for only some of the schemas, because a template of buf cannot choose files for a
// single plugin. It passes the plugin's output on unchanged.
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
	plugin.Stdin = bytes.NewReader(encoded)
	plugin.Stdout = os.Stdout
	plugin.Stderr = os.Stderr
	if err = plugin.Run(); err != nil {
		return fmt.Errorf("run %s: %w", strings.Join(args[1:], " "), err)
	}
	return nil
}

// Driver changes to the directory of its first argument, builds itself for another processor into that of the second,
// and prints its source's directory.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"runtime"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/executable"
)

func main() {
	if err := os.Chdir(os.Args[1]); err != nil {
		log.Fatal(err)
	}
	other := executable.System{OS: "linux", Arch: map[string]string{"amd64": "arm64", "arm64": "amd64"}[runtime.GOARCH]}
	c := executable.Config{System: other, Dir: os.Args[2], Building: func(source string) { fmt.Print(source) }}
	if _, err := executable.Provide(context.Background(), c); err != nil {
		log.Fatal(err)
	}
}

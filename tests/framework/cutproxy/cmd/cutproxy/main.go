// Cutproxy runs the proxy of package cutproxy for the tests of the Python and TypeScript clients.
//
// It prints its address, and then reads commands from standard input until that closes: cut, down, up and count. It
// answers each command with the number of cuts so far.
package main

import (
	"bufio"
	"flag"
	"fmt"
	"os"

	"github.com/mobula-dev/mobula/tests/framework/cutproxy"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "cutproxy:", err)
		os.Exit(1) //nolint:forbidigo // This is main.
	}
}

func run() error {
	var cfg cutproxy.Config
	flag.StringVar(&cfg.Target, "target", "", "host:port of the server")
	flag.Uint64Var(&cfg.Seed, "seed", 1, "seed of the schedule")
	flag.Int64Var(&cfg.CutBytes, "cut-bytes", 0,
		"mean number of bytes after which a connection is cut (default: never)")
	flag.DurationVar(&cfg.CutEvery, "cut-every", 0, "mean time after which a connection is cut (default: never)")
	flag.DurationVar(&cfg.Delay, "delay", 0, "mean delay of each read")
	flag.Parse()
	p, err := cutproxy.Start(cfg)
	if err != nil {
		return err
	}
	defer p.Close() //nolint:errcheck // The process exits.
	_, err = fmt.Fprintln(os.Stdout, p.Address())
	for lines := bufio.NewScanner(os.Stdin); err == nil && lines.Scan(); {
		switch command := lines.Text(); command {
		case "cut":
			p.Cut()
		case "down", "up":
			p.SetDown(command == "down")
		case "count":
		default:
			return fmt.Errorf("unknown command %q", command)
		}
		_, err = fmt.Fprintln(os.Stdout, p.Cuts())
	}
	return err
}

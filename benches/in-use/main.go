// Command in-use compares Setstone with etcd under loads that resemble use and feature by feature, and soaks Setstone.
// The script `run` builds and starts it; README.md describes the rows and the method.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime/debug"
	"strings"
	"syscall"
)

// The clients share the processor with the members, so they trade memory for fewer collections.
const garbagePercent = 400

func main() {
	debug.SetGCPercent(garbagePercent)
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	err := dispatch(ctx, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func dispatch(ctx context.Context, arguments []string) error {
	if len(arguments) > 0 {
		switch arguments[0] {
		case "compare":
			return compare(ctx, arguments[1:])
		case "widths":
			return widths(ctx, arguments[1:])
		case "soak":
			return soak(ctx, arguments[1:])
		case "modest":
			return serveModest(ctx, arguments[1:])
		}
	}
	return errors.New("the first argument must be compare, widths or soak; start this program with benches/in-use/run")
}

// setup holds the flags that all commands share.
type setup struct {
	setstone string
	flags    string
	data     string
}

// parse adds the shared flags to a command's own, and reads all of them.
func (s *setup) parse(flags *flag.FlagSet, arguments []string) error {
	flags.StringVar(&s.setstone, "setstone", "target/release/setstone", "Setstone's `binary`")
	flags.StringVar(&s.flags, "setstone-flags", "", "further `flags` of Setstone's members, separated by spaces")
	flags.StringVar(&s.data, "data", os.TempDir(), "`folder` on a disk in which the temporary data is kept")
	if err := flags.Parse(arguments); err != nil {
		return err
	}
	if flags.NArg() > 0 {
		return fmt.Errorf("%q is no flag; --help lists the flags", flags.Arg(0))
	}
	return requireDisk(s.data)
}

// setstoneConfig returns the configuration of a Setstone cluster. The caller's flags come last.
func (s *setup) setstoneConfig(flags ...string) (clusterConfig, error) {
	if _, err := os.Stat(s.setstone); err != nil {
		return clusterConfig{}, fmt.Errorf("%w; run `cargo build -p setstone --release`, or pass --setstone", err)
	}
	flags = append(flags, strings.Fields(s.flags)...)
	return clusterConfig{system: setstoneSystem, binary: s.setstone, flags: flags, parent: s.data}, nil
}

func logf(format string, values ...any) {
	fmt.Fprintf(os.Stderr, format+"\n", values...)
}

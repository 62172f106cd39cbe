// Command campaigns is the release check: it runs the long tests on one commit with a new seed, and
// prints one table of their results.
//
// The file list.toml is the only list of campaigns. Arguments name the ones to run, and give the values
// of the variables in their commands. A campaign passes only if all of it ran: one that lacks a variable
// or a program does not, nor one that skips a test without -short. A second run with the same -logs
// continues with those that have not passed. The exit code is 0 only if all have passed.
// Run the command at the top of the repository.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
)

const listFile = "tools/internal/rigs/campaigns/list.toml"

func main() {
	o := options{root: "."}
	flag.StringVar(&o.logs, "logs", "", "the directory for each campaign's output, from which a check continues (default: a new temporary one)")
	flag.BoolVar(&o.full, "full", false, "run the campaigns at their full sizes")
	flag.IntVar(&o.seed, "seed", 0, "the seed of an earlier check (default: a new one)")
	flag.Usage = func() {
		fmt.Fprintf(os.Stderr, "usage: campaigns [-logs DIR] [-full] [-seed N] [VARIABLE=VALUE ...] [NAME ...]\n%s lists the names.\n", listFile)
		flag.PrintDefaults()
	}
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := run(ctx, os.Stdout, o, flag.Args())
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "campaigns:", err)
		os.Exit(1)
	}
}

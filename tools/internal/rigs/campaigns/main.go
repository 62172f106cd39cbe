// Command campaigns runs the long tests before a release, and prints one table of their results.
//
// The table in docs/internals/testing.md is the only list of campaigns. Arguments name the ones to run, and
// give the values of the variables in their commands. $SCRATCH needs none: it is a new directory beside
// the campaign's log, and is kept. A campaign passes only if all of it ran: one that lacks a variable
// or a program, or that skips a test, does not. Only the simulation may skip tests, and only under
// the race detector. The exit code is 0 only if all have passed. Run the command at the top of the repository.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
)

const listFile = "docs/internals/testing.md"

func main() {
	logs := flag.String("logs", "", "the directory for each campaign's output (default: a new temporary one)")
	flag.Usage = func() {
		fmt.Fprintf(os.Stderr, "usage: campaigns [-logs DIR] [VARIABLE=VALUE ...] [NAME ...]\n%s lists the names.\n", listFile)
		flag.PrintDefaults()
	}
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := run(ctx, os.Stdout, ".", *logs, flag.Args())
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "campaigns:", err)
		os.Exit(1)
	}
}

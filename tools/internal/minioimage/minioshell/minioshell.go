// Package minioshell replaces the programs that Compose files run in the images of MinIO and mc.
//
// The image's variant for MinIO links their names to the ashlar binary. This package has the shell,
// the server's command and the programs that start others. It passes the rest to the packages
// miniomc and unixtools. The shell is an interpreter that runs them all in this process, so the
// server receives the container's signals, and always stops in order.
package minioshell

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"

	"ashlar/tools/internal/minioimage/miniomc"
	"ashlar/tools/internal/minioimage/minioserver"
	"ashlar/tools/internal/minioimage/unixtools"
)

// Names are the programs that the image links to the binary.
var Names = append([]string{"minio", "docker-entrypoint.sh", "mc", "sh", "bash", "env", "nohup", "timeout", "which", "xargs",
	"echo", "false", "printf", "test", "true"}, unixtools.Names()...)

// Programs are the actions that the built-in programs call.
type Programs struct {
	// Serve runs the container with the arguments, variables and directory of a call of MinIO.
	Serve func(context.Context, Call) error
	// HasStore reports whether the container's volume has a store, or the beginning of one.
	HasStore func() bool
	// Health is the container's health check.
	Health func(context.Context) error
	// Writable returns an error if too few disks are online for writes.
	Writable func(context.Context) error
	// MarkIdle is called when a client's script has reached a command that never ends, and nothing else runs
	// in this process. It may be nil.
	MarkIdle func() (unmark func())
	Version  string

	// A process is a client if it has a client's script, and no script or command that may start a server.
	hasClientScript, mayServe atomic.Bool
	// concurrent counts the jobs, the process substitutions and the commands in pipelines that run in this process.
	concurrent atomic.Int64
	// served makes a stop signal the regular end of a script.
	served atomic.Bool
}

// Call is one start of a program.
type Call = unixtools.Call

// Has reports whether a program is one of Names.
func Has(program string) bool { return slices.Contains(Names, filepath.Base(program)) }

// Run runs a program for which Has is true. The error has its exit code.
func (p *Programs) Run(ctx context.Context, c Call) error {
	switch name := filepath.Base(c.Args[0]); name {
	case "minio", "docker-entrypoint.sh":
		return p.minio(ctx, c)
	case "mc":
		return miniomc.Run(ctx, c, p.Version, p.ownCheck)
	case "sh", "bash":
		return p.shell(ctx, c)
	case "env":
		return p.env(ctx, c)
	case "timeout":
		return p.timeout(ctx, c)
	case "xargs":
		return p.xargs(ctx, c)
	case "nohup":
		return p.start(ctx, c, c.Args[1:])
	case "which":
		return p.start(ctx, c, append([]string{"type", "-P"}, c.Args[1:]...))
	case "echo", "false", "printf", "test", "true":
		return p.start(ctx, c, append([]string{name}, c.Args[1:]...))
	}
	return unixtools.Run(ctx, c, p.ownCheck, p.idle)
}

func (p *Programs) minio(ctx context.Context, c Call) error {
	args := c.Args[1:]
	switch {
	case slices.Contains(args, "--version") || slices.Contains(args, "-v"):
		_, err := fmt.Fprintln(c.Out, p.Version)
		return err
	case len(args) == 0 || slices.Contains(args, "--help") || slices.Contains(args, "-h"):
		_, err := fmt.Fprintf(c.Out, "Usage: server PATH... [--address :9000] [--console-address :9001] [--certs-dir DIR]\n\n"+
			"Run Ashlar with the command and the variables of MinIO. %s lists them.\n", minioserver.Page)
		return err
	}
	p.served.Store(true)
	p.mayServe.Store(true)
	return p.Serve(ctx, c)
}

// ownCheck is stricter than the gateway's health paths, and needs neither its port nor its certificate.
func (p *Programs) ownCheck(ctx context.Context, host, path string) (checked bool, err error) {
	if !miniomc.IsLocal(host) || !p.HasStore() {
		return false, nil
	}
	if err := p.Health(ctx); err != nil || path != "/minio/health/cluster" {
		return true, err
	}
	return true, p.Writable(ctx)
}

// Package minioshell replaces the programs that Compose files run in MinIO's image.
//
// Many start the server through a shell, to create buckets with mkdir first, and check its health
// with curl or mc. The image's variant for MinIO links those names to the ashlar binary. The
// shell is an interpreter in this process, so the server receives the container's signals.
// Any other use of these programs fails with a message that names the replacement.
package minioshell

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"ashlar"
	"ashlar/tools/internal/exit"
	"ashlar/tools/internal/minioserver"
)

// Names are the programs that the image links to the binary.
var Names = []string{"minio", "docker-entrypoint.sh", "sh", "bash", "mkdir", "sleep", "curl", "mc"}

// Programs are the actions that the built-in programs call.
type Programs struct {
	// Serve runs the container with MinIO's arguments and environment.
	Serve func(ctx context.Context, args, environ []string) error
	// Health is the container's health check.
	Health func(context.Context) error
	// Writable returns an error if too few disks are online for writes.
	Writable func(context.Context) error
	Version  string
}

// Call is one start of a program.
type Call struct {
	// Args begin with the program's name.
	Args, Environ []string
	Dir           string
	In            io.Reader
	Out, Err      io.Writer
}

// Has reports whether a program is one of Names.
func Has(program string) bool { return slices.Contains(Names, filepath.Base(program)) }

// Run runs a program for which Has is true. The error has its exit code.
func (p *Programs) Run(ctx context.Context, c Call) error {
	args := c.Args[1:]
	switch filepath.Base(c.Args[0]) {
	case "sh", "bash":
		return p.shell(ctx, c)
	case "mkdir":
		return mkdir(c)
	case "sleep":
		return sleep(ctx, args)
	case "curl":
		return p.curl(ctx, c)
	case "mc":
		return p.mc(ctx, c)
	}
	switch {
	case slices.Contains(args, "--version") || slices.Contains(args, "-v"):
		_, err := fmt.Fprintln(c.Out, p.Version)
		return err
	case len(args) == 0 || slices.Contains(args, "--help") || slices.Contains(args, "-h"):
		_, err := fmt.Fprintf(c.Out, "Usage: server PATH... [--address :9000] [--console-address :9001] [--certs-dir DIR]\n\n"+
			"Run Ashlar with the command and the variables of MinIO. %s lists them.\n", minioserver.Page)
		return err
	}
	return p.Serve(ctx, args, c.Environ)
}

const healthAdvice = "As a health check, run `ashlar container health`"

// curl runs the health check in place of a request for one of MinIO's health paths, or for the
// root of its console.
func (p *Programs) curl(ctx context.Context, c Call) error {
	asksForHealth := func(arg string) bool {
		arg = strings.TrimPrefix(strings.TrimPrefix(arg, "http://"), "https://")
		address, path, _ := strings.Cut(arg, "/")
		host, _, _ := strings.Cut(address, ":")
		return strings.HasPrefix(path, "minio/health/") || path == "" && (host == "localhost" || host == "127.0.0.1")
	}
	if !slices.ContainsFunc(c.Args[1:], asksForHealth) {
		return exit.Errorf(exit.Usage, "this image's curl only checks the container's own health, with /minio/health/live. %s", healthAdvice)
	}
	return p.check(ctx, slices.ContainsFunc(c.Args[1:], func(arg string) bool {
		path, _, _ := strings.Cut(arg, "?")
		return strings.HasSuffix(path, "/minio/health/cluster")
	}))
}

// check adds to the health check what MinIO's check of the cluster has.
func (p *Programs) check(ctx context.Context, writes bool) error {
	if err := p.Health(ctx); err != nil || !writes {
		return err
	}
	return p.Writable(ctx)
}

func (p *Programs) mc(ctx context.Context, c Call) error {
	words := slices.DeleteFunc(slices.Clone(c.Args[1:]), func(arg string) bool { return strings.HasPrefix(arg, "-") })
	if len(words) == 0 || words[0] != "ready" {
		return exit.Errorf(exit.Usage, "this image's mc has only `mc ready`: run other commands in a container of the image minio/mc, "+
			"or create buckets with MINIO_DEFAULT_BUCKETS. %s", healthAdvice)
	}
	for p.check(ctx, !slices.Contains(c.Args, "--cluster-read")) != nil { // the real one waits too
		if err := ashlar.Sleep(ctx, 250*time.Millisecond); err != nil {
			return err
		}
	}
	_, err := fmt.Fprintln(c.Out, "The cluster is ready")
	return err
}

// mkdir leaves a volume of MinIO as it is. The server reports that volume afterwards.
func mkdir(c Call) error {
	parents := false
	for _, path := range c.Args[1:] {
		if path == "-p" || path == "--parents" {
			parents = true
		} else if strings.HasPrefix(path, "-") {
			return exit.Errorf(exit.Usage, "mkdir %s: this image's mkdir has only the option -p", path)
		}
	}
	for _, path := range c.Args[1:] {
		if strings.HasPrefix(path, "-") {
			continue
		}
		if !filepath.IsAbs(path) {
			path = filepath.Join(c.Dir, path)
		}
		var err error
		switch {
		case nearMinIO(filepath.Clean(path)):
		case parents:
			err = os.MkdirAll(path, 0o755)
		default:
			err = os.Mkdir(path, 0o755)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// nearMinIO reports whether creating a path would change a volume with MinIO's drives.
func nearMinIO(path string) bool {
	for ; path != "/"; path = filepath.Dir(path) {
		if _, err := os.Stat(path); err == nil {
			return minioserver.DriveNear(path) != ""
		}
	}
	return false
}

func sleep(ctx context.Context, args []string) error {
	text := strings.Join(args, " ")
	if text == "infinity" {
		<-ctx.Done()
		return ctx.Err()
	}
	if _, err := strconv.ParseFloat(text, 64); err == nil {
		text += "s"
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		return exit.With(exit.Usage, errors.New("sleep: want a number of seconds"))
	}
	return ashlar.Sleep(ctx, d)
}

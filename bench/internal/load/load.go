// Package load times `ashlar import DIR` beside `rclone copy`, for `ashlar bench import`.
//
// It writes a tree of files with random content, and starts an empty cluster in the installed form
// for each program. A time covers the whole command, so the import's includes its check. Afterwards
// `rclone check` compares the bucket with the tree, and a load that fails that has no result.
// The programs get no configuration of the user's, so they reach only that cluster.
package load

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"text/tabwriter"
	"time"

	"ashlar"
	"ashlar/bench/internal/installed"
	"ashlar/bench/measure"
	"ashlar/bench/peers"
	"ashlar/bench/report"
)

const (
	bucket         = "load"
	remote         = ":s3:" + bucket
	filesPerFolder = 1000
	// The limits keep three copies of the tree within the cluster's disks.
	filesMax     = 2_000_000
	treeBytesMax = 16 * ashlar.GiB
)

// Options describe the tree and the clusters. rclone runs once for each number of Transfers.
type Options struct {
	installed.Options
	Files     int
	FileBytes int64
	Rclone    string
	Transfers []int
}

// Result is the load by one program.
type Result struct {
	Program                     string
	Took, ClientCPU, ClusterCPU time.Duration
}

func (o *Options) check() error {
	if o.Files < 1 || o.Files > filesMax || o.FileBytes < 0 || o.FileBytes > treeBytesMax/int64(o.Files) {
		return errors.New("--files and --size: want 1 to 2,000,000 files, with at most 16 GiB in all")
	}
	for _, n := range o.Transfers {
		if n < 1 || n > 1024 {
			return fmt.Errorf("--rclone-transfers %d: want 1 to 1024", n)
		}
	}
	if _, err := exec.LookPath(o.Rclone); err != nil {
		return fmt.Errorf("install rclone, or name it with --rclone: %w", err)
	}
	return o.Check()
}

// Run returns the import's result, and then rclone's. It leaves no files behind.
func Run(ctx context.Context, o Options) (results []Result, err error) {
	if err := o.check(); err != nil {
		return nil, err
	}
	tree, err := filepath.Abs(o.Dir)
	if err == nil {
		tree, err = os.MkdirTemp(tree, "ashlar-files-")
	}
	if err != nil {
		return nil, fmt.Errorf("want a writable directory: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(tree)) }()
	o.Progress("writing the files")
	if err := o.writeTree(ctx, tree); err != nil {
		return nil, err
	}
	for _, transfers := range append([]int{0}, o.Transfers...) {
		r, err := o.load(ctx, tree, transfers)
		if err != nil {
			return nil, err
		}
		results = append(results, r)
	}
	return results, nil
}

func (o *Options) writeTree(ctx context.Context, tree string) error {
	random, buffer := rand.NewChaCha8([32]byte{}), make([]byte, 64*ashlar.KiB)
	for i := range o.Files {
		folder := filepath.Join(tree, fmt.Sprintf("%04d", i/filesPerFolder))
		if err := os.MkdirAll(folder, 0o700); err != nil {
			return err
		}
		f, err := os.Create(filepath.Join(folder, fmt.Sprintf("%07d.bin", i)))
		if err != nil {
			return err
		}
		_, err = io.CopyBuffer(struct{ io.Writer }{f}, io.LimitReader(random, o.FileBytes), buffer)
		if err := errors.Join(err, f.Close(), ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

// load runs rclone with so many transfers, or the import for 0.
func (o *Options) load(ctx context.Context, tree string, transfers int) (r Result, err error) {
	servers, err := installed.Start(ctx, o.Options)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, servers.Stop()) }()
	server := servers.All()[0]
	args := []string{o.Ashlar, "import", tree, "--bucket", bucket, "--endpoint", server.Endpoints[0]}
	r.Program = "ashlar import"
	if transfers > 0 {
		r.Program, args = fmt.Sprint("rclone copy --transfers ", transfers), []string{o.Rclone, "copy", "--transfers", fmt.Sprint(transfers), tree, remote}
	}
	if err := servers.Settle(ctx); err != nil {
		return r, err
	}
	o.Progress("running " + r.Program)
	before, errBefore := measure.FamiliesUsage(server.PIDs)
	began := time.Now()
	r.ClientCPU, err = execute(ctx, server, args...)
	r.Took = time.Since(began)
	after, errAfter := measure.FamiliesUsage(server.PIDs)
	r.ClusterCPU, err = after.CPU-before.CPU, errors.Join(err, errBefore, errAfter)
	if err == nil {
		_, err = execute(ctx, server, o.Rclone, "check", tree, remote)
	}
	return r, err
}

func execute(ctx context.Context, s peers.Server, args ...string) (cpu time.Duration, err error) {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"), "SSL_CERT_FILE=" + s.CAFile, "ASHLAR_ACCESS_KEY=" + s.AccessKey, "ASHLAR_SECRET_KEY=" + s.SecretKey,
		"RCLONE_CONFIG=" + os.DevNull, "RCLONE_S3_PROVIDER=Other", "RCLONE_S3_ENDPOINT=" + s.Endpoints[0], "AWS_EC2_METADATA_DISABLED=true",
		"RCLONE_S3_ACCESS_KEY_ID=" + s.AccessKey, "RCLONE_S3_SECRET_ACCESS_KEY=" + s.SecretKey,
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return 0, fmt.Errorf("%s %s: %w; it printed: %s", args[0], args[1], errors.Join(ctx.Err(), err), out[max(0, len(out)-2000):])
	}
	return cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), nil
}

// Print writes the results of Run as a table.
func Print(out io.Writer, files int, results []Result) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "program\ttime\tfiles/s\tits CPU per file\tcluster's CPU per file\timport's rate to this")
	for _, r := range results {
		fmt.Fprintf(w, "%s\t%.1f s\t%s\t%d µs\t%d µs\t%.1f\n", r.Program, r.Took.Seconds(), report.Thousands(float64(files)/r.Took.Seconds()),
			r.ClientCPU.Microseconds()/int64(files), r.ClusterCPU.Microseconds()/int64(files), r.Took.Seconds()/results[0].Took.Seconds())
	}
	return w.Flush()
}

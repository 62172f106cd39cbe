package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"time"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/bench/s3"
	"ashlar/internal/accesskey"
)

// ErrIncomplete: the run was interrupted, had errors or read wrong bytes. It is
// the error of a command that has already printed everything else.
var ErrIncomplete = errors.New("the run is not complete, or had errors")

// s3Flags are the flags that are not options of the run as they stand.
type s3Flags struct {
	size, caFile, save string
	insecure           bool
}

func s3Command(operation, short string) *cobra.Command {
	var flags s3Flags
	o := s3.Options{Operation: operation}
	c := &cobra.Command{
		Use:   operation,
		Short: short,
		Args:  cobra.NoArgs,
		RunE:  func(c *cobra.Command, _ []string) error { return runS3(c, o, flags) },
	}
	f := c.Flags()
	f.StringSliceVar(&o.Endpoints, "endpoint", []string{"http://127.0.0.1:9000"}, "`URL` of the S3 endpoint; repeat it to spread the load over several")
	f.StringVar(&o.AccessKey, "access-key", "", "access key (default from ASHLAR_ACCESS_KEY or AWS_ACCESS_KEY_ID)")
	f.StringVar(&o.SecretKey, "secret-key", "", "secret key (default from ASHLAR_SECRET_KEY or AWS_SECRET_ACCESS_KEY)")
	f.StringVar(&o.Region, "region", "us-east-1", "region to sign for")
	f.StringVar(&o.Bucket, "bucket", "", "bucket; created and removed by the run if it does not exist (default a new one)")
	f.StringVar(&o.Prefix, "prefix", "ashlar-bench/", "prefix of the names of all objects of the run")
	size, concurrent := "1MiB", 16
	switch operation {
	case s3.Head, s3.List, s3.Delete:
		size = "4KiB"
	case s3.Multipart:
		size, concurrent = "128MiB", 1
	}
	f.StringVar(&flags.size, "size", size, "size of every object, for example 4KiB or 64MiB")
	f.IntVar(&o.Concurrent, "concurrent", concurrent, "operations in flight; they share no connections")
	f.DurationVar(&o.Duration, "duration", 10*time.Second, "length of a measured round")
	f.IntVar(&o.Count, "count", 0, "end a round after this many operations, regardless of time")
	f.DurationVar(&o.Warmup, "warmup", 2*time.Second, "work before the first round, not measured")
	f.IntVar(&o.Repeats, "repeat", 1, "measured rounds; three or more show the noise that compare needs")
	f.BoolVar(&o.SignedPayload, "signed-payload", false, "sign the SHA-256 of every body (costs the client a pass over it)")
	f.BoolVar(&o.Verify, "verify", true, "get: check every byte; put, copy, multipart: read a sample back at the end")
	f.Uint64Var(&o.Seed, "seed", 1, "seed of the content")
	f.DurationVar(&o.Timeout, "timeout", 60*time.Second, "maximum wait for the next bytes of a request")
	f.IntSliceVar(&o.ServerPIDs, "server-pid", nil, "process whose CPU time and memory is reported; repeatable")
	f.StringVar(&o.Label, "label", "", "name of the run, stored in the report")
	f.StringVar(&flags.save, "save", "", "write the report as JSON to this `FILE` (default LABEL.json if a label is given)")
	f.StringVar(&flags.caFile, "ca-file", "", "PEM `FILE` with the CA certificates of an https endpoint")
	f.BoolVar(&flags.insecure, "insecure", false, "do not check the certificate of an https endpoint")
	f.StringSliceVar(&o.Metrics, "metrics", nil, "`URL` of a daemon's /metrics, to report device reads, writes, seeks and flushes; repeatable. For ashlar dev: http://:SECRET_KEY@127.0.0.1:9001/metrics")
	f.StringVar(&o.Disks, "disks-dir", "", "`DIR` of the server's modelled disks (ashlar bench disks), to report device requests with a cold page cache; a round then reads each object at most once")
	switch operation {
	case s3.Put, s3.Multipart:
	case s3.List:
		f.IntVar(&o.Objects, "objects", 0, "objects that each listing must read from the bucket (default as many as make 1 GiB, at most 1000)")
	default:
		f.IntVar(&o.Objects, "objects", 0, "objects to store, and then read from or delete (default as many as make 1 GiB, up to 2000, but at least twice --concurrent)")
	}
	return c
}

func runS3(c *cobra.Command, o s3.Options, flags s3Flags) error {
	if err := complete(&o, flags); err != nil {
		return err
	}
	o.Progress = func(text string) { fmt.Fprintln(c.ErrOrStderr(), text+" …") }
	ctx, release := untilInterrupted(c.Context())
	defer release()
	defer context.AfterFunc(ctx, func() { o.Progress("interrupted; a second time leaves the objects where they are") })()
	rep, err := s3.Run(ctx, o)
	if rep == nil {
		return err
	}
	rep.Print(c.OutOrStdout())
	if path := saveTo(o.Label, flags.save); path != "" {
		if err := rep.Save(path); err != nil {
			return err
		}
		fmt.Fprintln(c.OutOrStdout(), "  saved        "+path)
	}
	if err != nil {
		return err
	}
	if n := rep.Errors(); n > 0 {
		return fmt.Errorf("%w: %d errors", ErrIncomplete, n)
	}
	return nil
}

func saveTo(label, save string) string {
	if save == "" && label != "" {
		return label + ".json"
	}
	return save
}

// complete fills in what flags leave to the environment and to files.
func complete(o *s3.Options, flags s3Flags) (err error) {
	key, err := accesskey.Named(accesskey.Key{ID: o.AccessKey, Secret: o.SecretKey}, os.Getenv)
	if err != nil {
		return err
	}
	o.AccessKey, o.SecretKey = key.ID, key.Secret
	if o.Bytes, err = parseSize(flags.size); err != nil {
		return err
	}
	if o.TLS, err = s3.Trust(flags.caFile, flags.insecure); err != nil {
		return fmt.Errorf("--ca-file: %w", err)
	}
	return nil
}

// parseSize is ashlar.ParseSize for the size of an object, which may be 0.
func parseSize(text string) (int64, error) {
	n, err := ashlar.ParseSize(text)
	if err != nil && !zeroSize.MatchString(text) || n > s3.ObjectMax {
		return 0, fmt.Errorf("size %q: want for example 0, 4KiB, 64MiB or 1GB, at most 5 GiB", text)
	}
	return n, nil
}

var zeroSize = regexp.MustCompile(`^0+ ?([KMGT]i?)?B?$`)

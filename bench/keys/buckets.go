package keys

import (
	"context"
	"io"
	"os"
	"path/filepath"

	"ashlar/bench/internal/buckets"
	"ashlar/bench/measure"
	"ashlar/bench/s3"
)

// BucketOptions describe a run of CompareBuckets.
type BucketOptions = buckets.Options

// CompareBuckets starts two clusters below dir, prints what many buckets and users cost compared
// with ten, and removes the clusters.
func CompareBuckets(ctx context.Context, program, dir string, o BucketOptions, out io.Writer) error {
	if err := o.Check(); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(dir, "buckets")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	var both [2]bucketCluster
	for i, name := range []string{"few", "many"} {
		form := Options{Program: program, Dir: filepath.Join(dir, name), Progress: o.Progress, OneServer: o.OneServer, Processes: o.OneServer}
		if both[i].cluster, err = start(ctx, &form); err != nil {
			return err
		}
		defer both[i].kill()
	}
	return buckets.Run(ctx, o, both[0], both[1], out)
}

type bucketCluster struct{ *cluster }

func (c bucketCluster) Client() (*s3.Client, error)   { return c.client() }
func (c bucketCluster) Usage() (measure.Usage, error) { return c.usage() }

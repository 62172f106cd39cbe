package operate

import (
	"context"
	"fmt"
	"io"
	"strconv"

	"ashlar/s3gw/store"
	"ashlar/tools/internal/cli/ui"
)

// Filled is the answer to BucketQuota: what a bucket may hold and what it does.
type Filled struct {
	Bucket string `json:"bucket"`
	// QuotaBytes and QuotaObjects are bounds; 0 is none.
	QuotaBytes   uint64 `json:"quota_bytes"`
	QuotaObjects uint64 `json:"quota_objects"`
	// Bytes are those of all versions and of the parts of uploads, PartBytes only
	// the latter. Objects counts all versions, delete markers included.
	Bytes     int64 `json:"bytes"`
	PartBytes int64 `json:"part_bytes"`
	Objects   int64 `json:"objects"`
}

// unchanged stands for a limit that stays as it is.
const unchanged = "unchanged"

// QuotaArgs are the arguments of BucketQuota that change it. A limit that is nil stays.
func QuotaArgs(bucket string, bytes, objects *uint64) []string {
	args := []string{bucket, unchanged, unchanged}
	for i, n := range []*uint64{bytes, objects} {
		if n != nil {
			args[1+i] = strconv.FormatUint(*n, 10)
		}
	}
	return args
}

// quota sets the quota if args say one, and tells how far it is used.
func (c *Cluster) quota(ctx context.Context, args []string) (*Filled, error) {
	s := c.openStore(store.Options{})
	defer s.Close()
	name := args[0]
	if len(args) == 3 {
		var limits [2]*uint64
		for i, text := range args[1:] {
			if text == unchanged {
				continue
			}
			n, err := strconv.ParseUint(text, 10, 64)
			if err != nil {
				return nil, err
			}
			limits[i] = &n
		}
		if err := s.ChangeQuota(ctx, name, limits[0], limits[1]); err != nil {
			return nil, err
		}
	}
	b, err := s.HeadBucket(ctx, name)
	if err != nil {
		return nil, err
	}
	u, err := s.BucketUsage(ctx, name)
	if err != nil {
		return nil, err
	}
	return &Filled{
		Bucket: name, QuotaBytes: b.Quota.Bytes, QuotaObjects: b.Quota.Objects,
		Bytes: u.Bytes + u.OtherBytes + u.PartBytes, PartBytes: u.PartBytes, Objects: u.Objects + u.Others,
	}, nil
}

// Render prints it for people.
func (f *Filled) Render(w io.Writer) error {
	t := ui.NewTable(w)
	t.Line("%s\tHELD\tQUOTA", f.Bucket)
	t.Line("bytes\t%d\t%s", f.Bytes, bound(f.QuotaBytes))
	t.Line("objects\t%d\t%s", f.Objects, bound(f.QuotaObjects))
	if err := t.Flush(); err != nil {
		return err
	}
	var err error
	if f.PartBytes > 0 {
		_, err = fmt.Fprintf(w, "%d of the bytes are parts of uploads that are neither completed nor aborted.\n", f.PartBytes)
	}
	return err
}

func bound(n uint64) string {
	if n == 0 {
		return "none"
	}
	return strconv.FormatUint(n, 10)
}

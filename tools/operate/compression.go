package operate

import (
	"context"
	"fmt"
	"io"

	"ashlar"
	"ashlar/s3gw/store"
)

// BucketCompression takes BUCKET, and "on" or "off" to change it.
const BucketCompression = "bucket compression"

// Compression is the response to BucketCompression.
type Compression struct {
	Bucket string `json:"bucket"`
	// On says that new objects are compressed.
	On bool `json:"on"`
	// Bytes is the size of all versions as clients and quotas count it, and StoredBytes that after
	// compression. Neither includes parity or the parts of open uploads.
	Bytes       int64 `json:"bytes"`
	StoredBytes int64 `json:"stored_bytes"`
	SavedBytes  int64 `json:"saved_bytes"`
	// Changed says that this request has switched it.
	Changed bool `json:"changed"`
}

// CompressionArgs are the arguments of BucketCompression that change it.
func CompressionArgs(bucket string, on bool) []string { return []string{bucket, onOrOff(on)} }

func onOrOff(on bool) string {
	if on {
		return "on"
	}
	return "off"
}

// compression changes the bucket's setting if args say so, and returns it with what it has saved.
func (c *Cluster) compression(ctx context.Context, args []string) (*Compression, error) {
	s := c.openStore(store.Options{RecordFormats: c.RecordFormats})
	defer s.Close()
	a, err := s.Access(ctx, args[0])
	if err != nil {
		return nil, err
	}
	r := &Compression{Bucket: args[0], On: a.Compresses()}
	u, err := s.BucketUsage(ctx, r.Bucket) // first, so that an error means that nothing has changed
	if err != nil {
		return nil, err
	}
	r.Bytes, r.SavedBytes = u.Bytes+u.OtherBytes, u.SavedBytes
	r.StoredBytes = r.Bytes - r.SavedBytes
	if len(args) == 1 {
		return r, nil
	}
	on := args[1] == onOrOff(true)
	if args[1] != onOrOff(on) {
		return nil, ashlar.E("compression", r.Bucket, ashlar.Invalid, fmt.Errorf("want on or off, not %.40q", args[1]))
	}
	r.On, r.Changed = on, on != r.On
	return r, s.SetCompression(ctx, r.Bucket, on)
}

// Render prints it for people.
func (c *Compression) Render(w io.Writer) error {
	size := func(n int64) string { return ashlar.FormatSize(uint64(max(n, 0))) }
	text := fmt.Sprintf("%s: compression is %s.", c.Bucket, onOrOff(c.On))
	switch {
	case c.SavedBytes > 0 && c.Bytes > 0:
		text += fmt.Sprintf(" Objects of %s are stored in %s, which saves %d %%.", size(c.Bytes), size(c.StoredBytes), int(100*float64(c.SavedBytes)/float64(c.Bytes)))
	case c.On && c.Bytes > 0:
		text += fmt.Sprintf(" Objects of %s are stored uncompressed.", size(c.Bytes))
	}
	switch {
	case c.Changed && c.On && c.Bytes > 0:
		text += "\nTo compress the existing objects:  ashlar plan"
	case c.Changed && !c.On && c.SavedBytes > 0:
		text += "\nTo decompress the existing objects:  ashlar plan"
	}
	_, err := fmt.Fprintln(w, text)
	return err
}

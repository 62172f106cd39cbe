package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"ashlar"
)

const (
	// corpusBytesMin exceeds the blocks that servers compress, so that none contains a repetition.
	corpusBytesMin = 2 * ashlar.MiB
	corpusBytesMax = 256 * ashlar.MiB

	// A sample has about sampleBytes, in at most sampleObjectsMax objects.
	sampleBytes      = 32 * ashlar.MiB
	sampleObjectsMax = 256
)

// Corpus is real data for the objects of a run. Each object is a part of it that starts at a place
// of its own, and continues at the corpus's start if it reaches the end.
type Corpus struct{ data []byte }

// ReadCorpus concatenates files, and the regular files below directories, up to 256 MiB.
func ReadCorpus(paths []string) (*Corpus, error) {
	c := new(Corpus)
	for _, root := range paths {
		root, err := filepath.EvalSymlinks(root)
		if err == nil {
			err = filepath.WalkDir(root, c.add)
		}
		if err != nil {
			return nil, err
		}
	}
	if len(c.data) < corpusBytesMin {
		return nil, fmt.Errorf("the files have %d bytes; name at least %s, because repetitions would compress better than real data",
			len(c.data), ashlar.FormatSize(corpusBytesMin))
	}
	return c, nil
}

func (c *Corpus) add(path string, entry fs.DirEntry, err error) error {
	switch {
	case err != nil || !entry.Type().IsRegular():
		return err
	case len(c.data) == corpusBytesMax:
		return fs.SkipAll
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, int64(corpusBytesMax-len(c.data))))
	c.data = append(c.data, data...)
	return err
}

// Bytes returns the corpus's length.
func (c *Corpus) Bytes() int64 { return int64(len(c.data)) }

// fill copies the bytes from an offset on into buf.
func (c *Corpus) fill(buf []byte, offset uint64) {
	for offset %= uint64(len(c.data)); len(buf) > 0; offset = 0 {
		buf = buf[copy(buf, c.data[offset:]):]
	}
}

// contentOf returns the bytes of an object of the run.
func (r *run) contentOf(key string) content {
	c := contentOf(r.Seed, key)
	if r.Corpus != nil {
		c = content{corpus: r.Corpus, state: c.state % uint64(r.Corpus.Bytes())}
	}
	return c
}

// StoreSample stores objects of Options.Bytes from evenly spaced places of Options.Corpus, the same
// on every server. It calls inspect with their total size while the server has them, and then
// removes them.
func StoreSample(ctx context.Context, options Options, inspect func(bytes int64) error) (err error) {
	if options.Corpus == nil || options.Bytes <= 0 {
		return errors.New("a sample needs a corpus, and objects that are not empty")
	}
	options.Operation, options.Concurrent = Put, 1
	r, err := newRun(options)
	if err != nil {
		return err
	}
	w := r.workers[0]
	defer w.conn.drop()
	defer context.AfterFunc(ctx, w.conn.interrupt)()
	made, err := r.openBucket(ctx, w.conn)
	if err != nil {
		return fmt.Errorf("bucket %s: %w", r.Bucket, err)
	}
	defer func() { err = errors.Join(err, r.cleanup(ctx, made)) }()
	objects := max(1, min(min(r.Corpus.Bytes(), sampleBytes)/r.Bytes, sampleObjectsMax))
	for n := range objects {
		part := content{corpus: r.Corpus, state: uint64(n * r.Corpus.Bytes() / objects)}
		if _, err := w.putContent(r.setKey(int(n)), part, time.Now()); err != nil {
			return err
		}
	}
	return inspect(objects * r.Bytes)
}

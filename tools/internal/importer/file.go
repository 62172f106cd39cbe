package importer

import (
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"mime"
	"net/http"
	"os"
	"path"
	"syscall"
	"time"

	"ashlar"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
	"ashlar/tools/signed"
)

// Each request carries the MD5 of bytes that were read while the file had its listed size and times.
// So a file that changes is never stored as a mix of two states.

// fileClockTick is more than the step of the kernel's clock for file times. A second write within
// one step would not show in them.
const fileClockTick = 20 * time.Millisecond

// file is an open file of the directory.
type file struct {
	*os.File
	listed   *version
	modified time.Time
}

func (b *bucket) openFile(ctx context.Context, v *version) (*file, error) {
	if time.Since(v.changed).Abs() < fileClockTick {
		if err := ashlar.Sleep(ctx, fileClockTick); err != nil {
			return nil, err
		}
	}
	opened, err := b.root.OpenFile(v.Key, os.O_RDONLY|syscall.O_NONBLOCK, 0) // it may be a pipe by now
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errChanged
	} else if err != nil {
		return nil, unreadable(err)
	}
	f := &file{File: opened, listed: v}
	if f.modified, err = f.unchanged(); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// unchanged returns errChanged unless the file is as it was listed.
func (f *file) unchanged() (modified time.Time, err error) {
	info, err := f.Stat()
	if err != nil {
		return modified, unreadable(err)
	} else if !info.Mode().IsRegular() || fileVersion("", info).ETag != f.listed.ETag {
		return modified, errChanged
	}
	return info.ModTime(), nil
}

// checkRead evaluates a read that should have returned want bytes.
func (f *file) checkRead(got, want int64, err error) error {
	if err != nil && err != io.EOF {
		return unreadable(err)
	}
	if _, err = f.unchanged(); err == nil && got != want {
		return errors.New("its data does not have the size that the file system reports")
	}
	return err
}

func (f *file) readAll() ([]byte, error) {
	data := make([]byte, f.listed.Size+1)
	n, err := f.ReadAt(data, 0)
	return data[:n], f.checkRead(int64(n), f.listed.Size, err)
}

// sum returns the digest of a range.
func (f *file) sum(ctx context.Context, h hash.Hash, first, size int64) ([]byte, error) {
	limit := size
	if first+size == f.listed.Size {
		limit++ // to see the end
	}
	section := io.NewSectionReader(f, first, limit)
	var got int64
	var err error
	for err == nil { // in steps, so that the end of ctx interrupts a large file
		var n int64
		n, err = io.CopyN(h, section, partBytes)
		got += n
		if err == nil {
			err = ctx.Err()
		}
	}
	return h.Sum(nil), f.checkRead(got, size, err)
}

func (f *file) keepsTime() bool { return f.modified.Unix() == f.listed.LastModified.Unix() }

func (f *file) attributes() http.Header {
	h := http.Header{"Content-Type": {cmp.Or(mime.TypeByExtension(path.Ext(f.listed.Key)), "application/octet-stream")}}
	if t := f.modified; t.Unix() >= 0 { // where rclone looks for the exact time
		h.Set("X-Amz-Meta-Mtime", fmt.Sprintf("%d.%09d", t.Unix(), t.Nanosecond()))
	}
	return h
}

// copyFile is copyVersion and predictCopy for a file.
func (b *bucket) copyFile(ctx context.Context, p *pair) error {
	if p.Size > store.ObjectBytesMax {
		return fmt.Errorf("an object has at most %s: split the file", ashlar.FormatSize(int64(store.ObjectBytesMax)))
	}
	f, err := b.openFile(ctx, p.version)
	if err != nil {
		return err
	}
	defer f.Close()
	switch {
	case b.opt.DryRun:
		b.Bytes.Add(p.Size)
	case p.batcher.accepts(p):
		err = b.batchFile(ctx, p, f)
	case p.Size <= partBytes:
		to := &uploader{bucket: b, version: p}
		err = retry(ctx, func() error {
			return b.sendRange(ctx, f, to, b.write(replicator.ActionPut, p, f.attributes()), &part{size: p.Size})
		})
	default:
		count, size := rangesOf(p)
		err = b.uploadParts(ctx, p, f.attributes(), b.write(replicator.ActionComplete, p, nil), count, func(ctx context.Context, to *uploader, put s3client.Call, number int, sent *part) error {
			sent.first, put.Header = int64(number-1)*size, http.Header{}
			sent.size = min(size, p.Size-sent.first)
			return b.sendRange(ctx, f, to, put, sent)
		})
	}
	if err == nil && !f.keepsTime() {
		b.tell(Changed, p.version, "its modification time is before 1970 or in the future, so it has the time of its last status change")
	}
	return err
}

func (b *bucket) batchFile(ctx context.Context, p *pair, f *file) error {
	data, err := f.readAll()
	f.Close() // before the wait: thousands of files may be waiting for their batches
	if err != nil {
		return err
	}
	h := f.attributes()
	h.Set("Content-Md5", contentMD5(data))
	if err = p.batcher.put(ctx, b.write(replicator.ActionPut, p, h), data); err == nil {
		b.Bytes.Add(p.Size)
	}
	return err
}

// sendRange sends a range of a file, and sets its ETag in r. The digest precedes the data, so it reads the
// range twice, the second time usually from the page cache.
func (b *bucket) sendRange(ctx context.Context, f *file, to *uploader, put s3client.Call, r *part) error {
	b.slots <- struct{}{}
	defer func() { <-b.slots }()
	sum, err := f.sum(ctx, md5.New(), r.first, r.size)
	if err != nil {
		return err
	}
	put.Header.Set("Content-Md5", base64.StdEncoding.EncodeToString(sum))
	r.etag, err = to.upload(ctx, put, io.NewSectionReader(f, r.first, r.size), r.size)
	if signed.HasCode(err, "BadDigest") {
		return errChanged
	}
	if err == nil {
		b.Bytes.Add(r.size)
	}
	return err
}

package backupfile

import (
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"ashlar/s3gw/s3client"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/config/fileaccess"
)

const (
	partsAtOnce = 4
	// Parts grow after every partsPerStep, so that S3's 10,000 hold 859 GiB.
	partsPerStep = 1000
)

// Create uploads a new object without a local copy. It repeats only the parts that fail. Write may get
// the upload of a killed command, which it must continue or restart.
func (r Remote) Create(ctx context.Context, bar *ui.Progress, write func(*Upload) error) error {
	_, err := r.upload(ctx, "object "+r.key, bar, write)
	return err
}

// upload returns the object that it has created: r, or that of a killed command with the same destination.
func (r Remote) upload(ctx context.Context, destination string, bar *ui.Progress, write func(*Upload) error) (Remote, error) {
	u := &Upload{object: r, newKey: r.key, bar: bar, progress: Counted(io.Discard, bar)}
	var left checkpoint
	switch f, err := r.claimUpload(ctx, destination); {
	case errors.Is(err, errClaimed):
		return r, fmt.Errorf("%v: %w", r, err)
	case err != nil:
		fmt.Fprintf(bar, "warning: this backup cannot continue after a kill: %v. Set STATE_DIRECTORY to a writable directory.\n", err)
	default:
		defer fileaccess.Unlock(f)
		u.claimed, left = f.Name(), readCheckpoint(f.Name())
	}
	u.sending, u.ctx = errgroup.WithContext(ctx)
	u.sending.SetLimit(partsAtOnce)
	u.saving.SetLimit(1)
	err := u.begin(left)
	if err == nil {
		err = write(u)
	}
	if err != nil {
		u.pending = nil
	}
	// Also after an error: the parts in flight must end before the upload is aborted.
	if errFlush := u.Flush(); errFlush != nil {
		err = errFlush
	}
	if err == nil {
		err = u.complete(ctx)
	}
	if ended := err == nil || u.object.abort(ctx, u.id) == nil; ended && u.claimed != "" { // otherwise the next command aborts it
		discard(u.claimed)
	}
	return u.object, err
}

func (r Remote) errExists() error { return fmt.Errorf("%v exists: choose another object key", r) }

// checkAbsent fails if the object exists. If it cannot tell, it returns the header that has the store check.
func (r Remote) checkAbsent(ctx context.Context, attempts int) (condition http.Header, err error) {
	switch _, err := r.call(ctx, attempts, s3client.Call{Method: http.MethodHead}, nil); {
	case err == nil:
		return nil, r.errExists()
	case s3client.Transient(err): // the next request explains other errors
		return nil, err
	case s3client.StatusOf(err) != http.StatusNotFound: // only then, because some stores reject the header
		condition = http.Header{"If-None-Match": {"*"}}
	}
	return condition, nil
}

// Upload is a multipart upload. Call its methods one at a time.
type Upload struct {
	ctx      context.Context
	object   Remote
	newKey   string // of the object, unless it is continued
	id       string
	bar      *ui.Progress
	progress io.Writer
	sending  *errgroup.Group
	pending  []byte
	parts    []*part
	size     int64

	claimed  string // the path beside which checkpoints are saved, if any
	position []byte
	marked   int // the number of parts at the last Mark
	saving   errgroup.Group
	saved    atomic.Int64
}

type part struct {
	PartNumber int
	ETag       string // empty if it failed
	sending    sync.WaitGroup
}

// begin takes over the upload of a killed command, or else starts a new one.
func (u *Upload) begin(left checkpoint) error {
	u.object.key, u.id = left.Key, left.Upload
	if left.Position == nil {
		return u.Restart()
	}
	_, err := u.object.checkAbsent(u.ctx, firstAttempts)
	if err == nil { // This shows that the upload still exists, without the permission to list parts. The next part replaces it.
		_, err = u.putPart(len(left.Parts)+1, []byte{0})
	}
	if err != nil {
		return u.Restart()
	}
	u.parts, u.marked, u.size, u.position = left.Parts, len(left.Parts), left.Size, left.Position
	_, err = u.Write(left.Tail)
	return err
}

// Restart aborts the upload of a killed command, and starts a new one. Call it before Write.
func (u *Upload) Restart() error {
	object, errAbort := u.object.at(u.newKey), u.object.abort(u.ctx, u.id)
	if errAbort == nil {
		u.id = ""
	}
	u.parts, u.marked, u.size, u.position, u.pending = nil, 0, 0, nil, nil
	if _, err := object.checkAbsent(u.ctx, firstAttempts); err != nil {
		return err
	}
	var begun struct {
		ID string `xml:"UploadId"`
	}
	if _, err := object.call(u.ctx, attempts, s3client.Call{Method: http.MethodPost, Query: url.Values{"uploads": {""}}}, &begun); err != nil {
		return err
	}
	if errAbort != nil { // the store works, so this may fail in every later backup too
		fmt.Fprintf(u.bar, "warning: cannot abort the multipart upload %s of an earlier backup: %v. Abort it in the store.\n", u.id, errAbort)
	}
	u.object, u.id = object, begun.ID
	if u.id == "" {
		return fmt.Errorf("%v: the response has no upload id: is this an S3 endpoint?", u.object)
	}
	u.save(checkpoint{})
	return nil
}

// Flush sends the last part, and waits until the store has all. No Write may follow.
func (u *Upload) Flush() error {
	if len(u.pending) > 0 {
		u.send()
	}
	errSend := u.sending.Wait()
	errSave := u.saving.Wait()
	return cmp.Or(errSend, errSave)
}

// Write sends each part that p fills in the background.
func (u *Upload) Write(p []byte) (written int, err error) {
	for written < len(p) && u.ctx.Err() == nil {
		if u.pending == nil {
			u.pending = make([]byte, 0, u.object.partBytes*(1+len(u.parts)/partsPerStep))
		}
		n := min(len(p)-written, cap(u.pending)-len(u.pending))
		u.pending, written = append(u.pending, p[written:written+n]...), written+n
		if len(u.pending) == cap(u.pending) {
			u.send()
		}
	}
	u.progress.Write(p[:written])
	return written, context.Cause(u.ctx)
}

func (u *Upload) send() {
	body, p := u.pending, &part{PartNumber: len(u.parts) + 1}
	u.pending, u.parts, u.size = nil, append(u.parts, p), u.size+int64(len(body))
	p.sending.Add(1)
	u.sending.Go(func() (err error) {
		defer p.sending.Done()
		p.ETag, err = u.putPart(p.PartNumber, body)
		return err
	})
}

func (u *Upload) putPart(number int, body []byte) (etag string, err error) {
	sum := md5.Sum(body) // a bucket with object lock requires it
	header, err := u.object.call(u.ctx, attempts, s3client.Call{
		Method: http.MethodPut, Query: url.Values{"uploadId": {u.id}, "partNumber": {strconv.Itoa(number)}},
		Header: http.Header{"Content-Md5": {base64.StdEncoding.EncodeToString(sum[:])}}, Body: body, Expect: true,
	}, nil)
	if err != nil {
		return "", err
	}
	return header.Get("ETag"), nil
}

func (u *Upload) complete(ctx context.Context) error {
	condition, err := u.object.checkAbsent(ctx, attempts) // another machine may have created it meanwhile
	if err != nil {
		return err
	}
	body, err := xml.Marshal(struct {
		XMLName xml.Name `xml:"CompleteMultipartUpload"`
		Part    []*part
	}{Part: u.parts})
	if err != nil {
		return err
	}
	_, err = u.object.call(ctx, attempts, s3client.Call{Method: http.MethodPost, Query: url.Values{"uploadId": {u.id}}, Header: condition, Body: body}, nil)
	if s3client.StatusOf(err) == http.StatusPreconditionFailed {
		return u.object.errExists()
	}
	if s3client.CodeOf(err) == "NoSuchUpload" { // the response to an earlier attempt may have been lost
		header, failed := u.object.call(ctx, attempts, s3client.Call{Method: http.MethodHead}, nil)
		if failed == nil && header.Get("Content-Length") == strconv.FormatInt(u.size, 10) {
			return nil
		}
	}
	return err
}

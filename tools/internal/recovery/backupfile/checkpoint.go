package backupfile

// The checkpoint of an upload is a local file. In the store it would need more permissions, pile up
// in a versioned bucket, and not show whether its command still runs.

import (
	"bytes"
	"context"
	"encoding/json"
	"hash/crc32"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"ashlar"
	"ashlar/s3gw/s3client"
)

const (
	checkpointVersion = 1
	checkpointSuffix  = ".checkpoint"
)

// checkpoint is what a later command needs to abort an upload, or with Position to continue it.
type checkpoint struct {
	Version  int     `json:"version"`
	Key      string  `json:"key"`
	Upload   string  `json:"upload"`
	Parts    []*part `json:"parts"`
	Size     int64   `json:"size"` // of Parts
	Tail     []byte  `json:"tail"` // from there to Position: some stores require parts of equal size
	Position []byte  `json:"position"`
	CRC      uint32  `json:"crc"` // of all other fields
}

func (c checkpoint) crc() uint32 {
	sum := crc32.NewIEEE()
	c.CRC = 0
	_ = json.NewEncoder(sum).Encode(c) // neither the types nor the hash can fail
	return sum.Sum32()
}

func checkpointDir() (string, error) {
	if dir, _, _ := strings.Cut(os.Getenv("STATE_DIRECTORY"), ":"); dir != "" { // of a systemd service
		return dir, nil
	}
	dir, err := os.UserCacheDir()
	return filepath.Join(dir, "ashlar-backup"), err
}

// claimUpload claims a destination in the bucket, and aborts the abandoned uploads to others.
func (r Remote) claimUpload(ctx context.Context, destination string) (*os.File, error) {
	dir, err := checkpointDir()
	if err == nil {
		err = os.MkdirAll(dir, 0o700)
	}
	if err != nil {
		return nil, err
	}
	prefix := filepath.Join(dir, ".ashlar-upload-"+digest(r.at("").String())+"-")
	f, err := claim(prefix + digest(destination))
	if err == nil {
		sweep(prefix, func(path string) {
			if c := readCheckpoint(path); r.at(c.Key).abort(ctx, c.Upload) == nil {
				discard(path)
			}
		})
	}
	return f, err
}

// abort aborts an upload, if there is an id. It fails only if a later command may succeed.
func (r Remote) abort(ctx context.Context, id string) error {
	if id == "" {
		return nil
	}
	err := r.remove(ctx, url.Values{"uploadId": {id}})
	switch s3client.CodeOf(err) {
	case "InvalidAccessKeyId", "SignatureDoesNotMatch", "ExpiredToken":
		return err
	}
	if s3client.StatusOf(err) == 0 || s3client.Transient(err) {
		return err
	}
	return nil
}

// readCheckpoint returns the checkpoint of a claimed file, or an empty one.
func readCheckpoint(claimed string) (c checkpoint) {
	if b, err := os.ReadFile(claimed + checkpointSuffix); err != nil || json.Unmarshal(b, &c) != nil || c.Version != checkpointVersion {
		return checkpoint{}
	}
	if c.CRC != c.crc() {
		c.Position = nil
	}
	return c
}

// save does not fail the backup: the previous checkpoint stays valid.
func (u *Upload) save(c checkpoint) {
	c.Version, c.Key, c.Upload = checkpointVersion, u.object.key, u.id
	c.CRC = c.crc()
	if u.claimed != "" {
		if ashlar.ReplaceFile(u.claimed+checkpointSuffix, 0o600, func(f *os.File) error { return json.NewEncoder(&sparing{file: f}).Encode(c) }) != nil {
			return
		}
		_ = os.Chtimes(u.claimed, time.Time{}, time.Now()) // for sweep
	}
	u.saved.Store(c.Size + int64(len(c.Tail)))
}

// Position returns what a killed command gave to Mark, or nil. Write continues from there.
func (u *Upload) Position() []byte { return u.position }

// Mark offers the position after the bytes written so far. The first one after a part is saved when
// the store has all parts before it. Mark returns the size at the last saved position.
func (u *Upload) Mark(position func() ([]byte, error)) (saved int64, err error) {
	if u.marked < len(u.parts) {
		u.marked = len(u.parts)
		c := checkpoint{Parts: u.parts, Size: u.size, Tail: bytes.Clone(u.pending)}
		if c.Position, err = position(); err != nil {
			return 0, err
		}
		u.saving.TryGo(func() error {
			for _, p := range c.Parts {
				p.sending.Wait()
				if p.ETag == "" {
					return nil // Flush reports it
				}
			}
			u.save(c)
			return nil
		})
	}
	return u.saved.Load(), nil
}

package importer

import (
	"bufio"
	"crypto/sha256"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"

	"ashlar/s3gw/store"
)

// removal names versions of one key at the destination, newest first.
type removal struct {
	// Source is the id of the bucket's record.
	Bucket, Source, Key string
	IDs                 []string
}

// removals lists the versions that the plan of a final run has named, so that nothing else is removed.
// The list is a temporary file, because it can be too large for memory.
type removals struct {
	mu      sync.Mutex
	count   int64
	file    *os.File
	buffer  *bufio.Writer
	encoder *gob.Encoder
	// states has bucket.stateOf for the keys of which the plan keeps nothing that the source lacks.
	states keySet
}

func (r *removals) add(entry removal) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.file == nil {
		if r.file, err = os.CreateTemp("", "ashlar-import-"); err != nil {
			return err
		}
		r.buffer = bufio.NewWriter(r.file)
		r.encoder = gob.NewEncoder(r.buffer)
		err = os.Remove(r.file.Name()) // the open file stays usable, and a killed run leaves nothing
	}
	r.count += int64(len(entry.IDs))
	return errors.Join(err, r.encoder.Encode(entry))
}

// each calls fn for the entries in order, until that returns false.
func (r *removals) each(fn func(removal) bool) error {
	if r.file == nil {
		return nil
	}
	if err := r.buffer.Flush(); err != nil {
		return err
	}
	decoder := gob.NewDecoder(io.NewSectionReader(r.file, 0, 1<<62)) // from the start, to the end
	for {
		var entry removal
		switch err := decoder.Decode(&entry); {
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		}
		if !fn(entry) {
			return nil
		}
	}
}

func (r *removals) close() {
	if r.file != nil {
		r.file.Close()
	}
}

// versionSet identifies a set of versions in constant memory, in whatever order they are added.
type versionSet struct {
	mu    sync.Mutex
	count int64
	sum   [sha256.Size]byte
}

func (s *versionSet) add(v *version) {
	hash := sha256.Sum256([]byte(v.StoredID + v.Key))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.count++
	for i := range s.sum {
		s.sum[i] += hash[i]
	}
}

func (s *versionSet) size() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.count
}

func (s *versionSet) digest() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return fmt.Sprintf("%x", s.sum)
}

// tally is what both sides of a bucket have before the run, to tell whether the removals are plausible.
type tally struct {
	// atSource counts the source's versions, earlier those that earlier runs brought, and stale those
	// of them that the source lacks.
	atSource, earlier, stale atomic.Int64
	// objects is atSource without delete markers.
	objects atomic.Int64
	// finished is what the last finished run had brought, if a later one was interrupted. That run's
	// copies must not make a loss look small.
	finished int64
	// removals are the planned ones. unknown are the versions to remove or replace whose source is in doubt.
	removals, unknown versionSet
	// staying says that the plan leaves a version that the source lacks, and incomplete that it could not read a key.
	staying, incomplete atomic.Bool
	// removable counts what the first pass has found to remove, less what was then removed. It stays positive
	// if the source has deleted more since the plan.
	removable atomic.Int64
}

func (t *tally) count(k *key, m *matched) {
	t.atSource.Add(int64(len(k.source)))
	for i := range k.source {
		if !k.source[i].marker() {
			t.objects.Add(1)
		}
	}
	for i := range k.copies {
		c := &k.copies[i]
		if c.imported() && !c.marker() {
			t.earlier.Add(1)
		}
		if c.imported() && m.history != nil { // history must not make a loss look small
			break
		}
	}
	for _, v := range m.extra {
		if v.Author == store.AuthorImport && !v.marker() && !m.mayHide(v) {
			t.stale.Add(1)
		}
	}
}

// implausible says why the source cannot be trusted with the removals, or returns "".
func (t *tally) implausible(bucket string) string {
	switch stale, earlier := t.stale.Load(), t.earlier.Load(); {
	case stale > 1 && t.atSource.Load() == 0:
		return fmt.Sprintf("the source has nothing in the bucket %s, of which earlier runs brought %d versions", bucket, earlier)
	case stale >= manyRemovals && 2*stale > earlier:
		return fmt.Sprintf("the source lacks %d of the %d versions that earlier runs brought into the bucket %s", stale, earlier, bucket)
	case stale >= manyRemovals && t.finished > 0 && 2*stale > t.finished:
		return fmt.Sprintf("the source lacks %d versions of the bucket %s, which had %d before a run that did not finish", stale, bucket, t.finished)
	}
	return ""
}

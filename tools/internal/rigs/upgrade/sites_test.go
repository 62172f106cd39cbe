//go:build upgrade

package upgrade

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"ashlar/internal/freeport"
	"ashlar/internal/subprocess"
	"ashlar/s3gw/replication"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
	"ashlar/tools/internal/rigs/released"
)

// site is a small cluster in one process. Its commands are those of its own release.
type site struct {
	cluster
	address, peer string
	s3            *s3.Client
	stop          func()
}

func newSite(t *testing.T) *site {
	port, err := freeport.Take()
	must(t, err)
	s := &site{cluster: cluster{t: t, cfg: clustertest.Config(t)}, address: freeport.Address(port), stop: func() {}}
	s.url = "http://" + s.address
	s.s3 = clustertest.S3Client(t, s.url, s.cfg)
	t.Cleanup(func() {
		s.stop()
		if t.Failed() {
			devtest.PrintLogs(t, s.cfg.Dir)
		}
	})
	return s
}

// start stops the site if it runs, and starts it with a binary.
func (s *site) start(program string) {
	s.stop()
	cmd := s.command(context.Background(), program, "dev", "--json", "--dir", s.cfg.Dir, "--kms-keys", "k1", "--replicate-to", s.peer,
		"--zones", "3", "--hosts", "1", "--disks", "2", "--disk-size", "1GiB", "--members", "1", "--gateways", "1",
		"--s3", s.address, "--admin-listen", "127.0.0.1:0", "--console-listen", "")
	cmd.Stderr = s.t.Output()
	process, err := subprocess.Start(cmd, subprocess.Options{ReadyLine: true})
	must(s.t, err)
	s.current, s.stop = program, func() { process.Stop(syscall.SIGTERM) }
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	_, err = process.ReadyLine(ctx)
	must(s.t, err)
}

func (s *site) ask(line string) ([]byte, error) {
	return s.try(append(strings.Fields(line), "--endpoint", s.url)...)
}

func (s *site) run(line string) {
	s.t.Helper()
	_, err := s.ask(line)
	must(s.t, err)
}

func (s *site) eventually(holds func() error) {
	s.t.Helper()
	devtest.Eventually(s.t, patience, func() error {
		err := holds()
		if err != nil {
			time.Sleep(time.Second)
		}
		return err
	})
}

// awaitComplete returns the first status in which the standby has all changes from before a time.
func (s *site) awaitComplete(at time.Time) (status replication.SiteStatus) {
	s.t.Helper()
	s.eventually(func() error {
		out, err := s.ask("site status --check --json")
		if err != nil {
			return err
		}
		status = replication.SiteStatus{}
		must(s.t, json.Unmarshal(out, &status))
		if !status.CompleteUpTo.After(at) {
			return fmt.Errorf("complete only up to %v", status.CompleteUpTo)
		}
		return nil
	})
	return status
}

// contents is what clients were told that the bucket has.
type contents struct {
	round int
	// versions has the key of each version and delete marker, by its id.
	versions map[string]string
	current  []clustertest.Object
	// doomed are the ids that the next round deletes.
	doomed []string
}

var bucket = aws.String(clustertest.BucketName)

// change deletes a version and a delete marker of the last round, and writes objects of each kind.
func (c *contents) change(s *site) {
	t, ctx := s.t, s.t.Context()
	for _, id := range c.doomed {
		_, err := s.s3.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: bucket, Key: aws.String(c.versions[id]), VersionId: &id})
		must(t, err)
		delete(c.versions, id)
	}
	c.round++
	object := func(name string, size int) clustertest.Object {
		key := fmt.Sprint(c.round, "/", name)
		return clustertest.Object{Key: key, Seq: 1, Body: clustertest.Content(1, key, 1, size)}
	}
	put := func(o clustertest.Object) string {
		out, err := s.s3.PutObject(ctx, &s3.PutObjectInput{Bucket: bucket, Key: &o.Key, Body: bytes.NewReader(o.Body)})
		must(t, err)
		c.versions[*out.VersionId] = o.Key
		return *out.VersionId
	}
	empty, large, hidden, parts := object("empty", 0), object("large", 9<<20), object("hidden", 100), object("parts", 6<<20)
	put(empty)
	put(large)
	put(hidden)
	marker, err := s.s3.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: bucket, Key: &hidden.Key})
	must(t, err)
	c.versions[*marker.VersionId] = hidden.Key
	c.versions[s.upload(parts)] = parts.Key
	c.doomed = []string{*marker.VersionId, put(object("deleted", 100))}
	c.current = append(c.current, empty, large, parts)
}

// upload writes an object in parts with SSE-KMS, and returns its version id.
func (s *site) upload(o clustertest.Object) string {
	ctx := s.t.Context()
	up, err := s.s3.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: bucket, Key: &o.Key,
		ServerSideEncryption: types.ServerSideEncryptionAwsKms, SSEKMSKeyId: aws.String("k1")})
	must(s.t, err)
	list := &types.CompletedMultipartUpload{}
	for part := range slices.Chunk(o.Body, 5<<20) {
		number := int32(len(list.Parts) + 1)
		out, err := s.s3.UploadPart(ctx, &s3.UploadPartInput{Bucket: bucket, Key: &o.Key, UploadId: up.UploadId, PartNumber: &number, Body: bytes.NewReader(part)})
		must(s.t, err)
		list.Parts = append(list.Parts, types.CompletedPart{PartNumber: &number, ETag: out.ETag})
	}
	out, err := s.s3.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{Bucket: bucket, Key: &o.Key, UploadId: up.UploadId, MultipartUpload: list})
	must(s.t, err)
	return *out.VersionId
}

// compare returns an error unless a site lists exactly the versions.
func (c *contents) compare(s *site) error {
	page, err := s.s3.ListObjectVersions(s.t.Context(), &s3.ListObjectVersionsInput{Bucket: bucket})
	if err != nil {
		return err
	}
	listed := map[string]string{}
	for _, v := range page.Versions {
		listed[*v.VersionId] = *v.Key
	}
	for _, v := range page.DeleteMarkers {
		listed[*v.VersionId] = *v.Key
	}
	if !maps.Equal(listed, c.versions) {
		return fmt.Errorf("%s lists %v, want %v", s.current, listed, c.versions)
	}
	return nil
}

func TestSitesOfTwoReleases(t *testing.T) {
	older, current := released.Program(t, *from), devtest.Program(t)
	t.Run("older primary", func(t *testing.T) { pairReleases(t, older, current) })
	t.Run("older standby", func(t *testing.T) { pairReleases(t, current, older) })
}

func pairReleases(t *testing.T, ofEast, ofWest string) {
	t.Parallel()
	east, west := newSite(t), newSite(t)
	east.peer, west.peer = west.url, east.url
	east.start(ofEast)
	west.start(ofWest)
	complete := func() {
		t.Helper()
		now := time.Now()
		east.awaitComplete(now)
		west.awaitComplete(now)
	}
	c := &contents{versions: map[string]string{}}
	east.run("bucket create " + *bucket + " --versioning")
	east.run("user create ann --key")
	c.change(east)
	east.eventually(func() error { // the feature level takes seconds to rise
		_, err := east.ask("site add other --keep-deleted 1s")
		return err
	})
	complete()
	must(t, c.compare(west))

	t.Log("deletions become due")
	c.change(east)
	west.eventually(func() error { return c.compare(west) })

	t.Log("a switch-over applies the deletions that are delayed")
	east.run("site add other --keep-deleted 1h")
	complete()
	c.change(east)
	complete()
	if _, err := west.ask("site promote"); err == nil || !strings.Contains(err.Error(), "--deletions") {
		t.Fatalf("the standby has kept no deleted version: %v", err)
	}
	t.Log("the primary alone does not shorten the delay")
	east.run("site add other --keep-deleted 0")
	if status := west.awaitComplete(time.Now()); status.KeepDeletedSeconds != 3600 {
		t.Fatalf("the standby says %+v", status)
	}
	west.run("site promote --deletions apply")
	must(t, c.compare(west))
	if err := clustertest.Put(t.Context(), east.s3, c.current[0]); err == nil || !strings.Contains(err.Error(), "ReadOnlySite") {
		t.Fatalf("a write at the former primary: %v", err)
	}

	t.Log("after a forced promotion, the former primary gives what only it has")
	complete()
	east.stop()
	c.doomed = nil // a merge deletes nothing
	c.change(west)
	west.stop()
	east.start(ofEast)
	east.run("site promote --accept-missing-writes")
	west.start(ofWest)
	complete()
	must(t, c.compare(east))
	west.run("site verify --deep")

	t.Log("the older site is upgraded")
	for _, s := range []*site{east, west} {
		if current := devtest.Program(t); s.current != current {
			s.start(current)
		}
	}
	complete()
	for _, s := range []*site{east, west} {
		must(t, c.compare(s))
		for _, o := range c.current {
			if got, err := clustertest.Get(t.Context(), s.s3, o.Key, ""); err != nil || !bytes.Equal(got, o.Body) {
				t.Errorf("%s at %s: %d bytes, %v", o.Key, s.url, len(got), err)
			}
		}
	}
}

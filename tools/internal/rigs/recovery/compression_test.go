//go:build integration

package recovery

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"ashlar"
	"ashlar/daemon/meta/backup"
	"ashlar/internal/freeport"
	"ashlar/s3gw"
	"ashlar/s3gw/store"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
	"ashlar/tools/operate"
)

var compressionSeed = flag.Uint64("compression.seed", 1, "chooses the objects and ranges of TestCompressedObjectsEqualPlainOnes")

// Clients send the same requests to the first two buckets. The second replicates to the others.
const (
	plainBucket       = "plain"
	compressedBucket  = "compressed"
	plainReplica      = "plain-replica"
	compressedReplica = "compressed-replica"
)

var (
	written    = []string{plainBucket, compressedBucket}
	replicas   = []string{plainReplica, compressedReplica}
	compresses = map[string]bool{plainBucket: false, compressedBucket: true, plainReplica: false, compressedReplica: true}
)

type encryption string

const (
	unencrypted encryption = "none"
	sseS3       encryption = "AES256"
	sseKMS      encryption = "aws:kms"
	sseC        encryption = "customer"

	kmsKey = "twins"
)

// header is the value of X-Amz-Server-Side-Encryption.
func (e encryption) header() types.ServerSideEncryption {
	if e == unencrypted || e == sseC {
		return ""
	}
	return types.ServerSideEncryption(e)
}

// create adds the headers of a request that creates an object.
func (e encryption) create(o *s3.Options) {
	if e.header() != "" {
		setHeader(o, "X-Amz-Server-Side-Encryption", string(e))
	}
	if e == sseKMS {
		setHeader(o, "X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id", kmsKey)
	}
	e.access(o)
}

func (e encryption) access(o *s3.Options)     { e.setCustomerKey(o, "X-Amz-") }
func (e encryption) copySource(o *s3.Options) { e.setCustomerKey(o, "X-Amz-Copy-Source-") }

func (e encryption) setCustomerKey(o *s3.Options, prefix string) {
	if e != sseC {
		return
	}
	key := bytes.Repeat([]byte{7}, 32)
	sum := md5.Sum(key)
	setHeader(o, prefix+"Server-Side-Encryption-Customer-Algorithm", "AES256")
	setHeader(o, prefix+"Server-Side-Encryption-Customer-Key", base64.StdEncoding.EncodeToString(key))
	setHeader(o, prefix+"Server-Side-Encryption-Customer-Key-Md5", base64.StdEncoding.EncodeToString(sum[:]))
	setHeader(o, "X-Forwarded-Proto", "https") // the gateway accepts these keys only over TLS
}

func setHeader(o *s3.Options, name, value string) {
	o.APIOptions = append(o.APIOptions, smithyhttp.SetHeaderValue(name, value))
}

// twin is an object that exists with and without compression.
type twin struct {
	key        string
	encryption encryption
	parts      [][]byte
}

type twins struct {
	t       *testing.T
	random  *rand.Rand
	cluster *dev.Cluster
	client  *s3.Client
	objects []twin
}

func (w *twins) start(cfg dev.Config, opt dev.Options) {
	w.cluster = clustertest.StartOneWith(w.t, cfg, opt)
	w.client = clustertest.S3Client(w.t, w.cluster.S3(), cfg)
}

func (w *twins) createBuckets() {
	t := w.t
	for name, on := range compresses {
		devtest.Eventually(t, time.Minute, func() error {
			_, err := w.client.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &name})
			return err
		})
		_, err := w.client.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{Bucket: &name,
			VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled}})
		must(t, err)
		_, err = w.cluster.Ask(t.Context(), operate.BucketCompression, operate.CompressionArgs(name, on))
		must(t, err)
	}
	var rules []types.ReplicationRule
	for _, name := range replicas {
		rules = append(rules, types.ReplicationRule{Status: types.ReplicationRuleStatusEnabled, Destination: &types.Destination{
			Bucket: new("arn:aws:s3:::" + name), EncryptionConfiguration: &types.EncryptionConfiguration{ReplicaKmsKeyID: new(kmsKey)}}})
	}
	_, err := w.client.PutBucketReplication(t.Context(), &s3.PutBucketReplicationInput{Bucket: new(compressedBucket),
		ReplicationConfiguration: &types.ReplicationConfiguration{Role: new(""), Rules: rules}})
	must(t, err)
	time.Sleep(2 * time.Second) // until the gateway applies the compression settings
}

// content returns log lines in which up to a half is replaced by bytes that do not shrink.
func (w *twins) content(size int) (data []byte) {
	for len(data) < size {
		data = fmt.Appendf(data, "%x level=info msg=\"the request was served\" status=200\n", w.random.Uint32())
	}
	copy(data[w.random.IntN(size):], clustertest.Content(w.random.Uint64(), "", 0, w.random.IntN(size/2)))
	return data[:size]
}

func (w *twins) put(e encryption, size int) {
	o := twin{fmt.Sprint("put-", len(w.objects)), e, [][]byte{w.content(size)}}
	for _, name := range written {
		_, err := w.client.PutObject(w.t.Context(), &s3.PutObjectInput{Bucket: &name, Key: &o.key, Body: bytes.NewReader(o.parts[0])}, e.create)
		must(w.t, err)
	}
	w.objects = append(w.objects, o)
}

func (w *twins) copy(e encryption, source twin) {
	o := twin{fmt.Sprint("copy-", len(w.objects)), e, source.parts}
	for _, name := range written {
		_, err := w.client.CopyObject(w.t.Context(), &s3.CopyObjectInput{Bucket: &name, Key: &o.key, CopySource: new(name + "/" + source.key)},
			e.create, source.encryption.copySource)
		must(w.t, err)
	}
	w.objects = append(w.objects, o)
}

// upload sends one part, and copies a range of the source as the second.
func (w *twins) upload(e encryption, source twin) {
	t, ctx := w.t, w.t.Context()
	span, tail := w.someRange(source.parts[0])
	o := twin{fmt.Sprint("upload-", len(w.objects)), e, [][]byte{w.content(store.PartBytesMin + w.random.IntN(999)), tail}}
	for _, name := range written {
		up, err := w.client.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: &name, Key: &o.key}, e.create)
		must(t, err)
		first, err := w.client.UploadPart(ctx, &s3.UploadPartInput{Bucket: &name, Key: &o.key, UploadId: up.UploadId, PartNumber: aws.Int32(1),
			Body: bytes.NewReader(o.parts[0])}, e.access)
		must(t, err)
		second, err := w.client.UploadPartCopy(ctx, &s3.UploadPartCopyInput{Bucket: &name, Key: &o.key, UploadId: up.UploadId, PartNumber: aws.Int32(2),
			CopySource: new(name + "/" + source.key), CopySourceRange: span}, e.access, source.encryption.copySource)
		must(t, err)
		parts := []types.CompletedPart{{PartNumber: aws.Int32(1), ETag: first.ETag}, {PartNumber: aws.Int32(2), ETag: second.CopyPartResult.ETag}}
		_, err = w.client.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{Bucket: &name, Key: &o.key, UploadId: up.UploadId,
			MultipartUpload: &types.CompletedMultipartUpload{Parts: parts}}, e.access)
		must(t, err)
	}
	w.objects = append(w.objects, o)
}

// someRange returns a Range header and the bytes that it selects.
func (w *twins) someRange(data []byte) (*string, []byte) {
	first := w.random.IntN(len(data))
	last := first + w.random.IntN(min(len(data)-first, ashlar.MiB))
	return new(fmt.Sprintf("bytes=%d-%d", first, last)), data[first : last+1]
}

func (w *twins) awaitReplicas() {
	for _, o := range w.objects {
		devtest.Eventually(w.t, clustertest.HealBound, func() error {
			out, err := w.client.HeadObject(w.t.Context(), &s3.HeadObjectInput{Bucket: new(compressedBucket), Key: &o.key}, o.encryption.access)
			if err == nil && o.encryption != sseC && out.ReplicationStatus != types.ReplicationStatusCompleted {
				err = fmt.Errorf("the replication of %s is %q", o.key, out.ReplicationStatus)
			}
			return err
		})
	}
}

// compareGet checks that every bucket returns the expected bytes, with the same headers as the plain one.
func (w *twins) compareGet(when string, o twin, in s3.GetObjectInput, want []byte) {
	buckets := slices.Concat(written, replicas)
	if o.encryption == sseC { // it is not replicated
		buckets = written
	}
	var plain []any
	for _, name := range buckets {
		what := fmt.Sprintf("%s: %s/%s, encryption %s, range %q, part %d", when, name, o.key, o.encryption, aws.ToString(in.Range), aws.ToInt32(in.PartNumber))
		in.Bucket, in.Key, in.ChecksumMode = &name, &o.key, types.ChecksumModeEnabled
		out, err := w.client.GetObject(w.t.Context(), &in, o.encryption.access)
		if err != nil {
			w.t.Fatalf("%s: %v", what, err)
		}
		got, err := io.ReadAll(out.Body)
		out.Body.Close()
		if err != nil || !bytes.Equal(got, want) {
			w.t.Errorf("%s: the %d bytes differ from the %d written: %v", what, len(got), len(want), err)
		}
		if got := out.ServerSideEncryption; slices.Contains(written, name) && got != o.encryption.header() { // replicas follow their bucket
			w.t.Errorf("%s: the encryption is %q", what, got)
		}
		if o.encryption == sseKMS || o.encryption == sseC { // the ETag depends on the data key
			out.ETag = nil
		}
		headers := []any{aws.ToString(out.ETag), aws.ToInt64(out.ContentLength), aws.ToString(out.ContentRange), aws.ToInt32(out.PartsCount),
			aws.ToString(out.ChecksumCRC32), aws.ToString(out.ChecksumCRC64NVME)}
		if name == plainBucket {
			plain = headers
		} else if !reflect.DeepEqual(headers, plain) {
			w.t.Errorf("%s: %v, and without compression %v", what, headers, plain)
		}
	}
}

// compare reads every object entirely, by part and in ranges. It returns the bytes that each bucket saves.
func (w *twins) compare(when string) map[string]int64 {
	for _, o := range w.objects {
		data := slices.Concat(o.parts...)
		w.compareGet(when, o, s3.GetObjectInput{}, data)
		w.compareGet(when, o, s3.GetObjectInput{PartNumber: new(int32(len(o.parts)))}, o.parts[len(o.parts)-1])
		for range 2 {
			span, want := w.someRange(data)
			w.compareGet(when, o, s3.GetObjectInput{Range: span}, want)
		}
	}
	saved := map[string]int64{}
	for name, on := range compresses {
		text, err := w.cluster.Ask(w.t.Context(), operate.BucketCompression, []string{name})
		must(w.t, err)
		var c operate.Compression
		must(w.t, json.Unmarshal(text, &c))
		if c.On != on || c.SavedBytes > c.Bytes/4 != on {
			w.t.Errorf("%s: %+v", when, c)
		}
		saved[name] = c.SavedBytes
	}
	w.t.Logf("%s: the buckets save %v bytes", when, saved)
	return saved
}

// TestCompressedObjectsEqualPlainOnes takes random objects through replication over HTTP, a recovery from
// the journal and a restore from a backup file. Its namesake in s3gw/store adds conversions and transitions.
func TestCompressedObjectsEqualPlainOnes(t *testing.T) {
	cfg := config(t, 1, 1, 6)
	port, err := freeport.Take()
	must(t, err)
	cfg.S3 = freeport.Address(port)
	cfg.ReplicateTo, cfg.TrustedProxies = "http://"+cfg.S3, []string{"127.0.0.0/8"}
	cfg.Compress, cfg.DefaultEncryption, cfg.KMSKeys = true, s3gw.EncryptNothing, []string{kmsKey}
	w := &twins{t: t, random: rand.New(rand.NewPCG(*compressionSeed, 0))}
	w.start(cfg, dev.Options{})
	w.createBuckets()

	kinds := []encryption{unencrypted, sseS3, sseKMS, sseC}
	for _, e := range kinds {
		w.put(e, 2+w.random.IntN(9999))
		w.put(e, ashlar.MiB/2+w.random.IntN(ashlar.MiB))
	}
	sources := slices.Clone(w.objects)
	w.random.Shuffle(len(sources), func(i, k int) { sources[i], sources[k] = sources[k], sources[i] })
	for i, e := range kinds {
		w.copy(e, sources[2*i])
		w.upload(e, sources[2*i+1])
	}
	w.awaitReplicas()
	saved := w.compare("after replication")
	compareAgain := func(when string) {
		if got := w.compare(when); !reflect.DeepEqual(got, saved) {
			t.Errorf("%s: the savings have changed", when)
		}
	}

	w.cluster.Close()
	eraseState(t, cfg.Dir)
	start(t, "recover", "--dir", cfg.Dir).ends(t, 0, "RECOVERED\n", "nothing that was acknowledged")
	w.start(cfg, dev.Options{})
	compareAgain("after the recovery")

	path := filepath.Join(t.TempDir(), "backup")
	file, err := os.Create(path)
	must(t, err)
	_, err = backup.Create(t.Context(), backup.Cluster{Maps: w.cluster.Placement().Map, Dial: w.cluster.Registry().Shards}, file)
	must(t, err)
	must(t, file.Close())
	w.cluster.Close()
	erase(t, cfg.Dir, "placement", "hosts/*/state/meta")
	w.start(cfg, dev.Options{Restore: path})
	compareAgain("after the restore")
}

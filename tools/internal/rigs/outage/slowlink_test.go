//go:build integration && slowlink

package outage

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"ashlar"
	"ashlar/internal/memorytest"
	"ashlar/internal/parallel"
	"ashlar/internal/subprocess"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
	"ashlar/tools/internal/rigs/released"
	"ashlar/tools/network"
)

var (
	linkDuration = flag.Duration("link.duration", 30*time.Second, "send so much data that small objects take this long at each rate, and large ones at least a minute")
	linkEast     = flag.String("link.east", "", "an earlier release for the sender, as a path or a commit")
	linkWest     = flag.String("link.west", "", "the same for the receiver")
)

const linkBucket = clustertest.BucketName

// TestSlowLink sends objects between two servers, with TLS and encryption, over a line with a round trip
// of 80 ms. It needs root.
func TestSlowLink(t *testing.T) {
	t.Run("sites", func(t *testing.T) {
		p := newLinkedPair(t, "--setup-defaults")
		p.east.insist(t, "site add other")
		p.east.insist(t, "site status --check")
		p.atAllRates(t, "site status", 100, 10, 2)
	})
	t.Run("replication", func(t *testing.T) {
		p := newLinkedPair(t, "--setup-defaults")
		p.west.insist(t, "bucket create --versioning "+linkBucket)
		rule := types.ReplicationRule{Status: types.ReplicationRuleStatusEnabled, Destination: &types.Destination{Bucket: new("arn:aws:s3:::" + linkBucket)}}
		_, err := p.east.s3.PutBucketReplication(t.Context(), &s3.PutBucketReplicationInput{
			Bucket: new(linkBucket), ReplicationConfiguration: &types.ReplicationConfiguration{Role: new(""), Rules: []types.ReplicationRule{rule}}})
		noError(t, err)
		devtest.Eventually(t, time.Minute, func() error { // the workers take seconds to start
			time.Sleep(time.Second)
			if out, _ := p.east.run(t, "replication status "+linkBucket); !strings.Contains(out, "up to date") {
				return errors.New(out)
			}
			return nil
		})
		p.atAllRates(t, "replication status "+linkBucket, 2, 100, 10)
	})
	t.Run("clients", func(t *testing.T) {
		p := newLinkedPair(t) // with the least memory for uploads: five stripes
		for _, c := range []struct{ rate, size int }{{2, 300_000}, {10, 3_200_000}} {
			p.line.Rate.Store(int64(c.rate) * mbit)
			t.Run(fmt.Sprint(c.rate, "Mbit"), func(t *testing.T) { p.uploadAndImport(t, c.size) })
		}
		t.Run("cuts", p.importBetweenCuts)
	})
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// linkedServer is `ashlar dev` with one host, at one end of a line.
type linkedServer struct {
	name, program string
	network       *network.Network
	env           []string
	s3            *s3.Client // does not use the line
}

type linkedPair struct {
	east, west *linkedServer
	line       *line
}

func newLinkedPair(t *testing.T, flags ...string) *linkedPair {
	t.Parallel()
	n, err := network.New("east", "west")
	noError(t, err)
	t.Cleanup(n.Close)
	p, files, keys := &linkedPair{line: newLine(t, n)}, lineCertificate(t, n), dev.Config{AccessKey: "tester", SecretKey: rand.Text()}
	start := func(name, other, release string) *linkedServer {
		dir, address := memorytest.Dir(t), n.IP(name)+":9000"
		s := &linkedServer{name: name, program: devtest.Program(t), network: n, s3: clustertest.S3Client(t, "http://"+address, keys)}
		if release != "" {
			s.program = released.Program(t, release)
		}
		s.env = []string{"HOME=" + dir, "SSL_CERT_FILE=" + filepath.Join(dir, "tls.crt"), "AWS_ENDPOINT_URL=http://" + address,
			"AWS_ACCESS_KEY_ID=" + keys.AccessKey, "AWS_SECRET_ACCESS_KEY=" + keys.SecretKey,
			"ASHLAR_ACCESS_KEY=" + keys.AccessKey, "ASHLAR_SECRET_KEY=" + keys.SecretKey,
			"ASHLAR_SOURCE_ACCESS_KEY=" + keys.AccessKey, "ASHLAR_SOURCE_SECRET_KEY=" + keys.SecretKey}
		noError(t, os.Mkdir(filepath.Join(dir, "log"), 0o700))
		writePEM(t, dir, files)
		args := fmt.Sprintf("dev --zones 1 --hosts 1 --disks 3 --members 1 --code 2+1 --disk-size 16GiB --log-level warn "+
			"--s3 0.0.0.0:9000 --tls 0.0.0.0:9443 --replicate-to https://%s:9443 --dir", n.IP(other))
		cmd := exec.Command(s.program, slices.Concat(strings.Fields(args), []string{filepath.Join(dir, "cluster")}, flags)...)
		cmd.Env = s.env
		enter := func(fork func()) error { return n.Enter(name, fork) }
		server, err := subprocess.Start(cmd, subprocess.Options{Log: filepath.Join(dir, "log", name+".log"), Enter: enter})
		noError(t, err)
		t.Cleanup(func() {
			server.Stop(os.Kill)
			if t.Failed() {
				devtest.PrintLogs(t, dir)
			}
		})
		s.insist(t, "bucket list")
		writePEM(t, filepath.Join(dir, "cluster/etc"), files) // the gateway loads them within seconds
		return s
	}
	p.east, p.west = start("east", "west", *linkEast), start("west", "east", *linkWest)
	p.east.insist(t, fmt.Sprintf("bucket list --endpoint https://%s:9443", p.west.ip()))
	p.east.insist(t, "bucket create --versioning "+linkBucket)
	return p
}

func writePEM(t *testing.T, dir string, files map[string]*pem.Block) {
	for name, block := range files {
		noError(t, os.WriteFile(filepath.Join(dir, name), pem.EncodeToMemory(block), 0o600))
	}
}

// lineCertificate returns the files of a certificate for both ends, by name.
func lineCertificate(t *testing.T, n *network.Network) map[string]*pem.Block {
	public, key, err := ed25519.GenerateKey(nil)
	noError(t, err)
	template := &x509.Certificate{NotAfter: time.Now().AddDate(1, 0, 0), IPAddresses: []net.IP{net.ParseIP(n.IP("east")), net.ParseIP(n.IP("west"))}}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
	noError(t, err)
	encoded, err := x509.MarshalPKCS8PrivateKey(key)
	noError(t, err)
	return map[string]*pem.Block{"tls.crt": {Type: "CERTIFICATE", Bytes: certificate}, "tls.key": {Type: "PRIVATE KEY", Bytes: encoded}}
}

func (s *linkedServer) ip() string { return s.network.IP(s.name) }

func (s *linkedServer) run(t *testing.T, args string) (string, error) {
	cmd := exec.CommandContext(t.Context(), s.program, strings.Fields(args)...)
	cmd.Env = s.env
	var out []byte
	var err error
	entered := s.network.Enter(s.name, func() { out, err = cmd.CombinedOutput() })
	if err := errors.Join(entered, err); err != nil {
		return string(out), fmt.Errorf("%s: %w: %s", args, err, out)
	}
	return string(out), nil
}

// insist repeats a command until it succeeds.
func (s *linkedServer) insist(t *testing.T, args string) {
	t.Helper()
	devtest.Eventually(t, time.Minute, func() error {
		time.Sleep(time.Second)
		_, err := s.run(t, args)
		return err
	})
}

// put stores an object, in parts if its key says so.
func (s *linkedServer) put(ctx context.Context, o clustertest.Object) error {
	unsigned := s3.WithAPIOptions(v4.SwapComputePayloadSHA256ForUnsignedPayloadMiddleware) // it must outrun the line
	if !strings.HasSuffix(o.Key, "parts") {
		return clustertest.Put(ctx, s.s3, o, unsigned, withoutChecksum)
	}
	upload, err := s.s3.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: new(linkBucket), Key: &o.Key})
	if err != nil {
		return err
	}
	var list types.CompletedMultipartUpload
	for data := range slices.Chunk(o.Body, 5*ashlar.MiB) {
		number := new(int32(len(list.Parts) + 1))
		part, err := s.s3.UploadPart(ctx, &s3.UploadPartInput{Bucket: upload.Bucket, Key: &o.Key, UploadId: upload.UploadId, PartNumber: number, Body: bytes.NewReader(data)}, unsigned, withoutChecksum)
		if err != nil {
			return err
		}
		list.Parts = append(list.Parts, types.CompletedPart{PartNumber: number, ETag: part.ETag})
	}
	_, err = s.s3.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{Bucket: upload.Bucket, Key: &o.Key, UploadId: upload.UploadId, MultipartUpload: &list})
	return err
}

func withoutChecksum(o *s3.Options) {
	o.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
}

func objectOf(t *testing.T, name any, size int) clustertest.Object {
	key := fmt.Sprint(t.Name(), "/", name)
	return clustertest.Object{Key: key, Body: clustertest.Content(1, key, 0, size)}
}

// fastLine lets one line at a time run at 100 Mbit/s, which takes a core.
var fastLine sync.Mutex

// atAllRates changes the rate under open connections.
func (p *linkedPair) atAllRates(t *testing.T, status string, rates ...int) {
	for _, rate := range rates {
		p.atRate(t, status, rate)
	}
}

func (p *linkedPair) atRate(t *testing.T, status string, rate int) {
	if rate == 100 {
		fastLine.Lock()
		defer fastLine.Unlock()
	}
	p.line.Rate.Store(int64(rate) * mbit)
	current := *linkEast == "" // an earlier sender need only deliver
	size := rate * mbit * int(*linkDuration/time.Second)
	measure := func(t *testing.T, objects []clustertest.Object) {
		traffic, used := p.send(t, objects, func() {
			out, err := p.east.run(t, status)
			t.Log("at two thirds:\n" + out)
			if err != nil || current && !strings.Contains(out, "Mbit/s") {
				t.Errorf("the status has no rate: %v", err)
			}
		})
		if current && (traffic > 1.2 || used < 0.8) {
			t.Error("want at most 1.2 times the size, and at least 80 %")
		}
	}
	t.Run(fmt.Sprint(rate, "Mbit"), func(t *testing.T) {
		// If the machine uses BBR, the first and the last chunks leave the line partly idle for several seconds.
		// In a transfer shorter than a minute, that would hide the sustained rate.
		size := max(size, rate*mbit*60)
		measure(t, append(objectsOf(t, 20, size/100), objectOf(t, "parts", size*35/100), objectOf(t, "single", size*45/100)))
	})
	t.Run(fmt.Sprint(rate, "Mbit-cut"), func(t *testing.T) {
		objects := []clustertest.Object{objectOf(t, "single", max(size/2, 4*ashlar.MiB))}
		traffic, _ := p.send(t, objects, func() { p.cut(t, status, current && rate == 10) })
		if current && *linkWest == "" && rate > 2 && traffic > 1.6 { // at 2 Mbit/s, most of it is in flight at once
			t.Error("the object was sent again from its start")
		}
	})
	t.Run(fmt.Sprint(rate, "Mbit-small"), func(t *testing.T) {
		count := min(size/64_000, 1000) // one page of a listing
		measure(t, objectsOf(t, count, size/count))
	})
}

func objectsOf(t *testing.T, count, size int) (objects []clustertest.Object) {
	for i := range count {
		objects = append(objects, objectOf(t, i, size))
	}
	return objects
}

// cut silences the line, and then ends all connections. A long cut lasts until the status names the object.
func (p *linkedPair) cut(t *testing.T, status string, long bool) {
	p.line.silent.Store(true)
	time.Sleep(2 * time.Second)
	for began := time.Now(); long; time.Sleep(3 * time.Second) {
		if out, err := p.east.run(t, status+" --check"); err != nil && strings.Contains(out, t.Name()) {
			t.Log("during the cut:\n" + out)
			break
		} else if time.Since(began) > time.Minute {
			t.Error("the status does not name the transfer:\n" + out)
			break
		}
	}
	p.line.resetting.Store(true)
	p.line.silent.Store(false)
	time.Sleep(3 * time.Second)
	p.line.resetting.Store(false)
}

// send stores objects in the east, and waits until the west has them. It calls meanwhile when two thirds
// have travelled. It returns the traffic as a multiple of their size, and the share of the line that was used.
func (p *linkedPair) send(t *testing.T, objects []clustertest.Object, meanwhile func()) (traffic, used float64) {
	var size int64
	for _, o := range objects {
		size += int64(len(o.Body))
	}
	forth, back := p.line.Forth.Load(), p.line.Back.Load()
	var background sync.WaitGroup
	defer background.Wait()
	background.Go(func() {
		if err := parallel.Try(1+len(objects)/250, len(objects), func(i int) error { return p.east.put(t.Context(), objects[i]) }); err != nil {
			t.Error(err)
		}
	})
	began, interrupt := time.Now(), sync.OnceFunc(func() { background.Go(meanwhile) })
	for ; ; time.Sleep(200 * time.Millisecond) {
		if p.line.Forth.Load()-forth > size*2/3 {
			interrupt()
		} else if time.Since(began) < *linkDuration { // a listing would only cost CPU time
			continue
		}
		list, err := p.west.s3.ListObjectsV2(t.Context(), &s3.ListObjectsV2Input{Bucket: new(linkBucket), Prefix: new(t.Name() + "/")})
		if err == nil && len(list.Contents) == len(objects) {
			break
		}
		if time.Since(began) > 3*time.Minute+2**linkDuration {
			t.Fatalf("the objects have not arrived after %d bytes: %v", p.line.Forth.Load()-forth, err)
		}
	}
	took := time.Since(began)
	forth, back = p.line.Forth.Load()-forth, p.line.Back.Load()-back
	traffic, used = float64(forth+back)/float64(size), float64(forth)/float64(p.line.Rate.Load())/took.Seconds()
	t.Logf("%s in %.1f s: the traffic is %.2f times that, and uses %.0f %% of the line", ashlar.FormatSize(size), took.Seconds(), traffic, 100*used)
	p.west.has(t, objects)
	return traffic, used
}

// has checks the content of objects, and that no upload is left.
func (s *linkedServer) has(t *testing.T, objects []clustertest.Object) {
	for _, o := range objects {
		if got, err := clustertest.Get(t.Context(), s.s3, o.Key, ""); !bytes.Equal(got, o.Body) {
			t.Errorf("%s differs: %v", o.Key, err)
		}
	}
	devtest.Eventually(t, time.Minute, func() error {
		list, err := s.s3.ListMultipartUploads(t.Context(), &s3.ListMultipartUploadsInput{Bucket: new(linkBucket)})
		if err == nil && len(list.Uploads) > 0 {
			return fmt.Errorf("%d uploads are left", len(list.Uploads))
		}
		return err
	})
}

// importBetweenCuts imports objects that take longer than any connection lasts: once with the source behind
// the line, and once with the destination.
func (p *linkedPair) importBetweenCuts(t *testing.T) {
	p.line.Rate.Store(10 * mbit)
	var cutter sync.WaitGroup
	t.Cleanup(cutter.Wait)
	cutter.Go(func() {
		for ashlar.Sleep(t.Context(), 5*time.Second) == nil {
			p.line.resetting.Store(true)
			time.Sleep(time.Second)
			p.line.resetting.Store(false)
		}
	})
	for _, at := range []*linkedServer{p.west, p.east} {
		objects := []clustertest.Object{objectOf(t, at.name+"-single", 8*ashlar.MiB), objectOf(t, at.name+"-parts", 8*ashlar.MiB)}
		for _, o := range objects {
			noError(t, p.east.put(t.Context(), o))
		}
		began, before := time.Now(), p.line.Forth.Load()
		_, err := at.run(t, fmt.Sprintf("import https://%s:9443 --endpoint https://%s:9443", p.east.ip(), p.west.ip()))
		noError(t, err)
		t.Logf("import in the %s: %s of traffic for 16 MiB, in %.1f s", at.name, ashlar.FormatSize(p.line.Forth.Load()-before), time.Since(began).Seconds())
		p.west.has(t, objects)
	}
}

// uploadAndImport lets a client in the west upload to the east, all at once and without repeating a request.
// The west then imports the objects.
func (p *linkedPair) uploadAndImport(t *testing.T, size int) {
	overLine := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (conn net.Conn, err error) {
		entered := p.west.network.Enter("west", func() { conn, err = new(net.Dialer).DialContext(ctx, "tcp", p.east.ip()+":9000") })
		return conn, errors.Join(entered, err)
	}}
	defer overLine.CloseIdleConnections()
	objects := make([]clustertest.Object, 24)
	measure := func(what string, run func() error) {
		began, before := time.Now(), p.line.Forth.Load()+p.line.Back.Load()
		noError(t, run())
		traffic := float64(p.line.Forth.Load()+p.line.Back.Load()-before) / float64(len(objects)*size)
		t.Logf("%s of %d objects of %s in %.1f s: the traffic is %.2f times that", what, len(objects), ashlar.FormatSize(size), time.Since(began).Seconds(), traffic)
		if traffic > 1.2 {
			t.Error("want at most 1.2")
		}
	}
	measure("upload", func() error {
		return parallel.Try(len(objects), len(objects), func(i int) error {
			objects[i] = objectOf(t, i, size)
			return clustertest.Put(t.Context(), p.east.s3, objects[i], func(o *s3.Options) { o.HTTPClient = &http.Client{Transport: overLine} })
		})
	})
	measure("import", func() error {
		_, err := p.west.run(t, fmt.Sprintf("import https://%s:9443", p.east.ip()))
		return err
	})
	p.west.has(t, objects)
}

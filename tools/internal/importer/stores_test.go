//go:build minio

package importer

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar/internal/memorytest"
	"ashlar/s3gw/s3client"
	"ashlar/tools/dev/devtest"
)

// otherStore runs the programs of a store in a directory of its own.
type otherStore struct {
	t   *testing.T
	dir string
	site
}

const (
	storeKey    = "GK0123456789abcdef01234567" // the forms that Garage demands
	storeSecret = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
)

func (s *otherStore) command(line string, args ...any) *exec.Cmd {
	words := strings.Fields(fmt.Sprintf(line, args...))
	cmd := exec.Command(words[0], words[1:]...)
	cmd.Dir, cmd.Env = s.dir, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + s.dir, "CEPH_CONF=" + s.dir + "/config", "GARAGE_CONFIG_FILE=" + s.dir + "/config",
		"AWS_ACCESS_KEY_ID=" + storeKey, "AWS_SECRET_ACCESS_KEY=" + storeSecret, "MINIO_ROOT_USER=" + storeKey, "MINIO_ROOT_PASSWORD=" + storeSecret, "MINIO_UPDATE=off", "MINIO_BROWSER=off"}
	return cmd
}

func (s *otherStore) run(line string, args ...any) (out string) {
	devtest.Eventually(s.t, 2*time.Minute, func() error {
		text, err := s.command(line, args...).Output()
		out = string(text)
		if err != nil {
			err = fmt.Errorf("%s: %w", line, err)
		}
		return err
	})
	return out
}

func (s *otherStore) start(line string, args ...any) {
	cmd := s.command(line, args...)
	must(s.t, cmd.Start())
	s.t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
}

func (s *otherStore) configure(text string, args ...any) {
	must(s.t, os.WriteFile(filepath.Join(s.dir, "config"), fmt.Appendf(nil, text, args...), 0o600))
}

func (s *otherStore) port() string {
	_, port, err := net.SplitHostPort(freeAddress(s.t))
	must(s.t, err)
	return port
}

var otherStores = map[string]func(s *otherStore){
	"minio": func(s *otherStore) { s.start("%s server --address %s data", *minioProgram, s.address()) },
	"seaweedfs": func(s *otherStore) {
		ports := ""
		for _, name := range strings.Fields("master.port master.port.grpc volume.port volume.port.grpc filer.port filer.port.grpc s3.port.grpc") {
			ports += " -" + name + "=" + s.port()
		}
		s.start("weed server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -master.volumeSizeLimitMB=64 -volume.max=100 -s3 -s3.port.iceberg=0 -s3.port=%s %s",
			strings.TrimPrefix(s.address(), "127.0.0.1:"), ports)
	},
	"garage": func(s *otherStore) {
		s.configure("metadata_dir = 'meta'\ndata_dir = 'data'\nreplication_factor = 1\nrpc_bind_addr = '%s'\nrpc_public_addr = '%[1]s'\nrpc_secret = '%s'\n"+
			"[s3_api]\ns3_region = 'us-east-1'\napi_bind_addr = '%s'\n", freeAddress(s.t), storeSecret, s.address())
		s.start("garage server")
		s.run("garage layout assign -z a -c 1G %.16s", s.run("garage node id -q"))
		s.run("garage layout apply --version 1")
		s.run("garage key import --yes %s %s", storeKey, storeSecret)
		s.run("garage key allow --create-bucket %s", storeKey)
	},
	"ceph": func(s *otherStore) {
		const id = "5f0c1c1e-0000-4000-8000-000000000001"
		monitor := "v2:" + freeAddress(s.t)
		s.configure("[global]\nfsid = %s\nmon host = [%s]\nrun dir = %s\nlog file = %[3]s/$name.log\nadmin socket =\nmon data = %[3]s/mon\nosd data = %[3]s/osd\nrgw data = %[3]s/osd\n"+
			"mon cluster log file = %[3]s/cluster.log\nauth cluster required = none\nauth service required = none\nauth client required = none\n"+
			"osd objectstore = memstore\nosd pool default size = 1\nosd pool default pg num = 2\nosd crush chooseleaf type = 0\nmon data avail crit = 1\nms mon client mode = crc\n"+
			"[osd]\npublic addr = 127.0.0.1\ncluster addr = 127.0.0.1\n[client]\nrgw frontends = beast endpoint=%s tcp_nodelay=1\n", id, monitor, s.dir, s.address())
		s.run("mkdir mon osd")
		s.run("monmaptool --create --addv a [%s] --fsid %s monmap", monitor, id)
		s.run("ceph-mon --mkfs -i a --monmap monmap")
		s.start("ceph-mon -f -i a")
		s.run("ceph osd create")
		s.run("ceph-osd -i 0 --mkfs")
		s.start("ceph-osd -f -i 0")
		s.run("radosgw-admin user create --uid a --display-name a --access-key %s --secret %s", storeKey, storeSecret)
		s.start("radosgw -f")
	},
}

// oddKeys fill more than a page. No key is a folder of another one, which MinIO would hide.
func oddKeys() (keys []string) {
	for _, folder := range []string{"a/", "a-", "a.txt", "logs/12%3A00/", "p+q r/", "é日本/", "q?x=1&y#<b>'/", "100%/%25"} {
		for i := range 140 {
			keys = append(keys, fmt.Sprintf("%s%03d", folder, i))
		}
	}
	return append(keys, "a-b", "a.txt", "a/b c", "tab\there", "~", "back\\slash", "empty/")
}

// TestOtherStores imports real stores, changes them, and then compares each key after a final run.
func TestOtherStores(t *testing.T) {
	for name, start := range otherStores {
		t.Run(name, func(t *testing.T) {
			s := &otherStore{t: t, dir: memorytest.Dir(t), site: newSite(t, freeAddress(t), storeKey, storeSecret)}
			start(s)
			from, to, keys, names := s.site, gateway(t, "aws"), oddKeys(), []string{"plain", "versions"}
			if name == "garage" { // it has no versioning
				names = names[:1]
			}
			for _, bucket := range names {
				devtest.Eventually(t, 2*time.Minute, func() error { _, _, err := from.try("PUT", bucket, ""); return err })
				if bucket == "versions" {
					from.versioning(bucket, "Enabled")
				}
			}
			each := func(fn func(target string, r *rand.Rand) error) {
				var group errgroup.Group
				group.SetLimit(8)
				for i, key := range keys {
					for _, bucket := range names {
						group.Go(func() error { return fn(bucket+"/"+key, rand.New(rand.NewPCG(uint64(i), 1))) })
					}
				}
				must(t, group.Wait())
			}
			write := func(target, body string) (string, error) {
				if strings.HasSuffix(target, "/") {
					body = ""
				}
				h, _, err := from.try("PUT", target, body, "Content-Type", "text/x-odd", "X-Amz-Meta-Who", fmt.Sprint(len(body)))
				return h.Get("X-Amz-Version-Id"), err
			}
			for _, bucket := range names { // SeaweedFS responds before it has volumes
				devtest.Eventually(t, 2*time.Minute, func() error { _, err := write(bucket+"/~", "first"); return err })
			}
			each(func(target string, _ *rand.Rand) error { _, err := write(target, target); return err })
			each(func(target string, r *rand.Rand) (err error) {
				if n := r.IntN(20); n < 3 && !strings.HasSuffix(target, "/") {
					_, err = write(target, "second")
				} else if n == 3 {
					_, _, err = from.try("DELETE", target, "")
				}
				return err
			})
			compare := func(opt Options) {
				opt.Buckets = names // else Garage gets a line about the buckets of other keys
				opt.DryRun = true
				if name == "seaweedfs" { // as its note says
					opt.Keys = map[string][]string{"plain": {`back\slash`}, "versions": {`back\slash`}}
				}
				dry, predicted, err := run(t.Context(), from, to, opt)
				must(t, err)
				opt.DryRun = false
				im, notices, err := run(t.Context(), from, to, opt)
				must(t, err)
				t.Logf("final %v: %d copied, %d present, %d removed, %d lines", opt.Final, im.Copied.Load(), im.Present.Load(), im.Removed.Load(), len(notices))
				if !slices.Equal(predicted, notices) || dry.Copied.Load() != im.Copied.Load() {
					t.Errorf("the dry run predicted %d copies and %d lines: %.9q", dry.Copied.Load(), len(predicted), predicted[:min(len(predicted), 9)])
				}
				for _, n := range notices {
					if !strings.HasPrefix(n, Remove) && !(im.source.seaweed && strings.HasPrefix(n, `changed versions/back\slash: the source does not list`)) {
						t.Error(n)
					}
				}
				each(func(target string, _ *rand.Rand) error {
					if want, has := from.observe(target), to.observe(target); want != has {
						t.Errorf("%q: %s, want %s", target, has, want)
					}
					return nil
				})
			}
			compare(Options{})
			each(func(target string, r *rand.Rand) (err error) {
				switch h, _, _ := from.try("HEAD", target, ""); {
				case strings.HasSuffix(target, "/"):
				case r.Uint32()%30 == 0:
					_, err = write(target, "third")
				case r.Uint32()%30 == 0:
					_, _, err = from.try("DELETE", target, "")
				case r.Uint32()%10 == 0 && strings.HasPrefix(target, "versions/") && h != nil:
					_, _, err = from.try("DELETE", target+"|versionId="+h.Get("X-Amz-Version-Id"), "")
				}
				return err
			})
			compare(Options{Final: true})
			if im := wantRun(t, from, to, Options{Buckets: names, Final: true}); im.Copied.Load()+im.Removed.Load() != 0 {
				t.Errorf("a repeated run copied %d and removed %d", im.Copied.Load(), im.Removed.Load())
			}
		})
	}
}

// observe returns what a client gets for a key.
func (s site) observe(target string) string {
	h, body, err := s.try("GET", target, "")
	if err != nil {
		return fmt.Sprint(s3client.StatusOf(err))
	}
	return fmt.Sprintf("%q", []string{body, h.Get("Etag"), h.Get("Last-Modified"), h.Get("Content-Type"), h.Get("X-Amz-Meta-Who")})
}

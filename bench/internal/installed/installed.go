// Package installed starts the servers that `ashlar bench peers --start-in` and `ashlar bench idle` compare.
//
// Ashlar runs as users install it: a gateway, a placement member and one or three daemons as
// separate processes. The same cluster can also run in one process, which shows what the path
// between processes costs. Another release of Ashlar, MinIO, SeaweedFS and the floor can run beside them
// with the same hosts, disks, TLS and encryption. Each server is checked for these before it is
// measured. All processes end with this one.
package installed

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"ashlar/bench/peers"
	"ashlar/bench/s3"
	"ashlar/internal/subprocess"
)

// Limits for the servers to start and to stop.
const (
	startMax = 3 * time.Minute
	stopMax  = 30 * time.Second
)

// The values of Options.TLS.
const (
	TLSAll      = "all"
	TLSInternal = "internal" // clients use HTTP
	TLSNone     = "none"
)

// The values of Options.Encryption.
const (
	SSES3   = "sse-s3"
	SSEKMS  = "sse-kms"
	SSENone = "none"
)

// kmsKey names the key of SSE-KMS.
const kmsKey = "bench"

var algorithms = map[string]string{SSES3: s3.SSES3, SSEKMS: s3.SSEKMS, SSENone: ""}

// Options name the programs, of which only Ashlar is required, and say how all are set up.
type Options struct {
	// Dir gets a temporary directory for all disks.
	Dir           string
	Ashlar, Other string
	// MinIO and SeaweedFS need a network namespace: see Isolate.
	MinIO, SeaweedFS string
	// Garage is for Idle only.
	Garage     string
	OneProcess bool
	// Floor adds the server of package floor.
	Floor bool
	// ReadCache leaves Ashlar's read cache on, as setup does. Without it every GET reads the disks.
	ReadCache       bool
	Hosts           int
	TLS, Encryption string
	Progress        func(string)
	// EncryptBuckets gives Ashlar's new buckets SSE-S3, for clients that do not ask for it.
	EncryptBuckets bool
	// Compress turns compression on. Ashlar then also runs without it, and the floor does not run.
	Compress bool
	// Ashlar and MinIO are measured for the space that objects of SampleSizes from Corpus take.
	Corpus      *s3.Corpus
	SampleSizes []int64
}

// Check rejects a set-up that not all servers can have, and programs that do not exist.
func (o *Options) Check() error {
	_, known := algorithms[o.Encryption]
	switch {
	case o.Hosts != 1 && o.Hosts != 3:
		return fmt.Errorf("--hosts %d: want 1 or 3", o.Hosts)
	case !slices.Contains([]string{TLSAll, TLSInternal, TLSNone}, o.TLS):
		return fmt.Errorf("--use-tls %s: want all, internal or none", o.TLS)
	case !known:
		return fmt.Errorf("--encryption %s: want sse-s3, sse-kms or none", o.Encryption)
	case o.TLS == TLSInternal && o.MinIO != "" && o.Hosts > 1:
		return errors.New("--use-tls internal: MinIO's nodes serve clients and each other on one port; use all or none, or --hosts 1")
	case o.Compress && o.SeaweedFS+o.Other != "":
		return errors.New("--compression compares this Ashlar and MinIO only: leave out --seaweedfs and --other-ashlar")
	case o.Encryption == SSEKMS && o.SeaweedFS != "":
		return errors.New("--encryption sse-kms: SeaweedFS would need an external key service; use sse-s3 or none")
	}
	return o.FindPrograms()
}

// FindPrograms makes the paths of the programs absolute.
func (o *Options) FindPrograms() error {
	for _, program := range []*string{&o.Other, &o.Garage, &o.MinIO, &o.SeaweedFS} {
		if *program == "" {
			continue
		}
		path, err := exec.LookPath(*program)
		if err == nil {
			*program, err = filepath.Abs(path) // a server may run in another directory
		}
		if err != nil {
			return fmt.Errorf("want the path of a server's program: %w", err)
		}
	}
	return nil
}

// code returns the erasure code. A server has as many disks as it has pieces.
func (o *Options) code() (data, parity int) {
	if o.Hosts == 1 {
		return 4, 2
	}
	return 8, 4
}

func (o *Options) disksPerHost() int {
	data, parity := o.code()
	return (data + parity) / o.Hosts
}

// scheme is that of the clients' endpoints.
func (o *Options) scheme() string {
	if o.TLS == TLSAll {
		return "https"
	}
	return "http"
}

// Servers are the running servers.
type Servers struct {
	options Options
	dir     string
	sides   []*side
}

// side is one server of the comparison.
type side struct {
	peers.Server
	Options
	program, dir string
	children     []*subprocess.Process
	// mounted is a mount point below dir, if there is one.
	mounted string
	// stop is the signal that ends its processes.
	stop os.Signal
	// leftovers, if not nil, returns the files that its processes have created outside dir.
	leftovers func() []string
	// internal has the addresses at which its processes reach each other.
	internal []string
	// degraded: it has lost a disk, and not yet rebuilt it.
	degraded bool
	// smallMax is the size of the largest object that Ashlar or the floor stores as copies.
	smallMax int64
	// used, if not nil, returns the space that its objects take.
	used    func(context.Context) (int64, error)
	samples []sample
	// traits has, for each of aspects, how the server does it.
	traits map[string]string
}

// Start returns when all servers have passed their check. A failed start leaves nothing behind.
func Start(ctx context.Context, o Options) (*Servers, error) {
	s := &Servers{options: o}
	return s, s.start(ctx)
}

func (s *Servers) start(ctx context.Context) (err error) {
	o := s.options
	if o.Dir, err = filepath.Abs(o.Dir); err != nil {
		return err
	}
	if s.dir, err = os.MkdirTemp(o.Dir, "ashlar-peers-"); err != nil {
		return fmt.Errorf("--start-in needs a writable directory: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, startMax)
	defer cancel()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	oneProcess := ""
	if o.OneProcess {
		oneProcess = o.Ashlar
	}
	uncompressed := ""
	if o.Compress {
		uncompressed = o.Ashlar
	}
	var starting sync.WaitGroup
	var first sync.Once
	for _, a := range []struct {
		name, program string
		start         func(*side, context.Context) error
	}{
		{"Ashlar", o.Ashlar, (*side).ashlarProcesses},
		{"MinIO", o.MinIO, (*side).minio},
		{"SeaweedFS", o.SeaweedFS, (*side).seaweedFS},
		{"other Ashlar", o.Other, (*side).ashlarProcesses},
		{"uncompressed", uncompressed, (*side).ashlarUncompressed},
		{"one process", oneProcess, (*side).ashlarProcess},
	} {
		if a.program == "" {
			continue
		}
		d := s.add(a.name, a.program)
		starting.Go(func() {
			if failure := d.start(ctx, a.start); failure != nil {
				first.Do(func() { err = failure; fail(failure) })
			}
		})
	}
	starting.Wait()
	if err == nil && o.Floor && !o.Compress {
		d := s.add("floor", o.Ashlar)
		d.smallMax = s.sides[0].smallMax
		err = d.start(ctx, (*side).floor)
	}
	if err != nil {
		return errors.Join(err, s.Stop())
	}
	return nil
}

// add returns a further server, which is yet to be started.
func (s *Servers) add(name, program string) *side {
	o := s.options
	o.Progress("starting " + name)
	d := &side{Options: o, program: program, dir: filepath.Join(s.dir, fmt.Sprint(len(s.sides))), stop: os.Kill,
		Server: peers.Server{Name: name, AccessKey: "bench", SecretKey: rand.Text(), Encryption: algorithms[o.Encryption]}}
	if o.Encryption == SSEKMS {
		d.KMSKey = kmsKey
	}
	s.sides = append(s.sides, d)
	return d
}

func (s *side) start(ctx context.Context, launch func(*side, context.Context) error) error {
	if err := os.Mkdir(s.dir, 0o700); err != nil {
		return err
	}
	if err := launch(s, ctx); err != nil {
		return fmt.Errorf("%s did not start: %w", s.Name, err)
	}
	if err := s.measureSamples(ctx, s.SampleSizes); err != nil {
		return fmt.Errorf("%s: measuring the space of a sample: %w", s.Name, err)
	}
	if err := s.verify(ctx); err != nil {
		return fmt.Errorf("%s cannot be compared with --use-tls %s and --encryption %s: %w", s.Name, s.TLS, s.Options.Encryption, err)
	}
	s.About = fmt.Sprintf("%s: %s; %d × %d disks; TLS: %s; encryption: %s",
		filepath.Base(s.program), s.About, s.Hosts, s.disksPerHost(), s.TLS, s.Options.Encryption)
	if s.Compress {
		s.About += "; compression"
	}
	return nil
}

// All describes the servers as they run now.
func (s *Servers) All() (all []peers.Server) {
	for _, d := range s.sides {
		all = append(all, d.Server)
	}
	return all
}

// Stop ends the servers and removes their data.
func (s *Servers) Stop() (err error) {
	for _, d := range s.sides {
		for _, c := range d.children {
			_ = c.Signal(d.stop) // it may have ended already
		}
	}
	for _, d := range s.sides {
		for _, c := range d.children {
			if !c.EndsWithin(stopMax) {
				c.Stop(os.Kill)
			}
		}
		if d.mounted != "" {
			if err := syscall.Unmount(d.mounted, syscall.MNT_DETACH); err != nil {
				return fmt.Errorf("%s was not removed: %w", s.dir, err)
			}
		}
		if d.leftovers != nil {
			for _, path := range d.leftovers() {
				err = errors.Join(err, os.Remove(path))
			}
		}
	}
	s.sides = nil
	return errors.Join(err, os.RemoveAll(s.dir))
}

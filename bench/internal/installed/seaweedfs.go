package installed

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"ashlar/internal/subprocess"
)

// SeaweedFS's ports, from the first of a run. Each gRPC port is weedGRPC higher.
const (
	weedMaster = iota
	weedFiler
	weedS3
	weedVolume // of the first host

	weedPorts = 10
	weedGRPC  = 10_000
)

// weedSockets returns the Unix sockets of a range of ports. SeaweedFS creates them in /tmp, named
// by the port, so a network namespace does not separate them from those of another SeaweedFS.
func weedSockets(first int) []string {
	paths, _ := filepath.Glob(fmt.Sprintf("/tmp/seaweedfs-*-%d?.sock", (first+weedGRPC)/weedPorts)) // a valid pattern
	return paths
}

// chooseWeedPorts returns the first of a range that no other SeaweedFS uses.
func (s *side) chooseWeedPorts() int {
	first := 11_000 + weedPorts*rand.IntN(500)
	for len(weedSockets(first)) > 0 {
		first += weedPorts
	}
	s.leftovers = func() []string { return weedSockets(first) }
	return first
}

// seaweedFS starts master, filer, S3 and a volume server in one process, as its manual does for
// one machine, and a volume server for each further host.
func (s *side) seaweedFS(ctx context.Context) error {
	s.About = "a process for each host"
	s.traits = map[string]string{
		redundancy: "none",
		reads:      "through the page cache",
		flushes:    "whatever its setting -fsync flushes",
		endpoints:  "one",
	}
	first := s.chooseWeedPorts()
	port := func(n int) string { return fmt.Sprint(first + n) }
	at := func(n int) string { return address + ":" + port(n) }
	replication := "000"
	s.NoRebuild = "it has no redundancy, so a dead disk loses objects"
	if s.Hosts > 1 {
		replication, s.traits[redundancy] = "001", "two copies"
		s.NoRebuild = "it restores lost copies only when an operator or a script tells it to"
	}
	cert, key, err := s.configureSeaweedFS()
	if err != nil {
		return err
	}
	s.Endpoints, s.internal = []string{s.scheme() + "://" + at(weedS3)}, []string{at(weedMaster + weedGRPC), at(weedFiler + weedGRPC)}
	for n := range s.Hosts {
		var dirs []string
		for d := range s.disksPerHost() {
			dirs = append(dirs, fmt.Sprintf("%s/n%dd%d", s.dir, n, d))
			if err := os.Mkdir(dirs[d], 0o700); err != nil {
				return err
			}
		}
		args := []string{"volume", "-master", at(weedMaster), "-port", port(weedVolume + n), "-max", "100"}
		if n == 0 {
			args = []string{"server", "-master.dir", s.dir, "-master.volumeSizeLimitMB", "1000", "-master.telemetry=false",
				"-master.defaultReplication", replication, "-volume.max", "100", "-filer.localSocket", "filer.sock",
				"-s3", "-s3.port.iceberg", "0", "-s3.localSocket", "s3.sock", "-s3.port", port(weedS3),
				"-master.port", port(weedMaster), "-filer.port", port(weedFiler), "-volume.port", port(weedVolume)}
			if s.TLS == TLSAll {
				args = append(args, "-s3.cert.file", cert, "-s3.key.file", key)
			}
		}
		if _, err := s.run(s.weed(append(args, "-ip", address, "-dir", strings.Join(dirs, ","))...), subprocess.Options{}); err != nil {
			return err
		}
		s.internal = append(s.internal, at(weedVolume+n))
	}
	if err := s.await(ctx, func() error { return s.get(ctx, s.Endpoints[0]+"/status") }); err != nil {
		return err
	}
	shell := s.weed("shell", "-master", at(weedMaster), "-filer", at(weedFiler))
	shell.Stdin = strings.NewReader("fs.configure -locationPrefix=/buckets/ -fsync -volumeGrowthCount=6 -apply\n")
	var out strings.Builder
	shell.Stdout, shell.Stderr = &out, &out
	c, err := subprocess.Start(shell, subprocess.Options{})
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = c.Signal(os.Kill) })() // it may have ended already
	if !c.State().Success() || !strings.Contains(out.String(), "fsync") {
		return fmt.Errorf("fs.configure did not turn on flushes; it printed: %s", &out)
	}
	return nil
}

// weed returns a command that finds the configuration in its working directory.
func (s *side) weed(args ...string) *exec.Cmd {
	cmd := exec.Command(s.program, append([]string{"-logtostderr"}, args...)...)
	cmd.Dir = s.dir
	cmd.Env = []string{"HOME=" + s.dir, "TMPDIR=" + s.dir, "AWS_ACCESS_KEY_ID=" + s.AccessKey, "AWS_SECRET_ACCESS_KEY=" + s.SecretKey,
		"WEED_S3_SSE_KEY=" + s.SecretKey}
	return cmd
}

// configureSeaweedFS writes the configuration files, and returns those of the certificate.
func (s *side) configureSeaweedFS() (cert, key string, err error) {
	filer := fmt.Sprintf("[leveldb2]\nenabled = true\ndir = %q\n", filepath.Join(s.dir, "filer"))
	if err := os.WriteFile(filepath.Join(s.dir, "filer.toml"), []byte(filer), 0o600); err != nil || s.TLS == TLSNone {
		return "", "", err
	}
	if cert, key, err = writeCertificate(filepath.Join(s.dir, "certs")); err != nil {
		return "", "", err
	}
	s.CAFile = cert
	security := fmt.Sprintf("[grpc]\nca = %q\n[https.client]\nenabled = true\nca = %[1]q\n", cert)
	for _, table := range []string{"grpc.master", "grpc.volume", "grpc.filer", "grpc.s3", "grpc.client", "https.volume"} {
		security += fmt.Sprintf("[%s]\ncert = %q\nkey = %q\n", table, cert, key)
	}
	return cert, key, os.WriteFile(filepath.Join(s.dir, "security.toml"), []byte(security), 0o600)
}

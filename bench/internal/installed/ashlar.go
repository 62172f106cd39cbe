package installed

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"ashlar/bench/report"
	"ashlar/internal/subprocess"
)

const directReads = "from the disks, with direct I/O and no read cache"

// ashlarProcesses starts every service as a process. This release configures those of another
// too, because the dev clusters of earlier releases cannot have the settings of setup.
func (s *side) ashlarProcesses(ctx context.Context) error {
	s.About = "separate processes"
	form := []string{"--processes", "--gateways", "1", "--service-program", s.program, fmt.Sprint("--tls-inside=", s.TLS != TLSNone)}
	if err := s.ashlar(ctx, form...); err != nil {
		return err
	}
	raw, err := os.ReadFile(filepath.Join(s.data(), "dev.json"))
	if err != nil {
		return err
	}
	var state struct{ Ports map[string]int }
	if err := json.Unmarshal(raw, &state); err != nil {
		return fmt.Errorf("dev.json: %w", err)
	}
	for name, port := range state.Ports {
		if strings.HasSuffix(name, ".rpc") || strings.HasSuffix(name, ".bytes") {
			s.internal = append(s.internal, fmt.Sprint("127.0.0.1:", port))
		}
	}
	if len(s.internal) == 0 {
		return errors.New("dev.json names no ports of the services")
	}
	return nil
}

// ashlarUncompressed is ashlarProcesses without compression.
func (s *side) ashlarUncompressed(ctx context.Context) error {
	s.Compress = false
	return s.ashlarProcesses(ctx)
}

// ashlarProcess starts all services in one process.
func (s *side) ashlarProcess(ctx context.Context) error {
	s.About = "all services in one process, without internal TLS"
	return s.ashlar(ctx, "--tls-inside=false")
}

// ashlar runs `ashlar dev` with the settings that `ashlar setup` chooses for SSDs.
func (s *side) ashlar(ctx context.Context, form ...string) error {
	data, parity := s.code()
	dir, code := s.data(), fmt.Sprint(data, "+", parity)
	s.stop = os.Interrupt // it waits for its own children
	s.traits = map[string]string{
		md5:       "computed, although it is not the ETag",
		reads:     directReads,
		flushes:   "data and metadata",
		endpoints: "one",
	}
	s.offerRebuild(s.ashlarVictim())
	if s.ReadCache {
		s.traits[reads] = "through its read cache"
	}
	args := append([]string{
		"dev", "--json", "--dir", dir, "--s3", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--zones", "1", "--members", fmt.Sprint(s.Hosts),
		"--hosts", fmt.Sprint(s.Hosts), "--disks", fmt.Sprint(s.disksPerHost()), "--disk-size", fmt.Sprint(192/(data+parity), "GiB"),
		"--code", code, "--setup-defaults", fmt.Sprint("--read-cache=", s.ReadCache), "--console-listen", "",
	}, form...)
	s.used = s.ashlarUsed
	if s.Hosts >= 3 {
		args = append(args, AsSeparateMachines(ctx, s.Ashlar)...)
	}
	if s.Compress {
		args = append(args, "--compress")
	}
	if !s.EncryptBuckets {
		args = append(args, "--default-encryption", "none")
	}
	if s.TLS == TLSAll {
		args, s.CAFile = append(args, "--tls", "127.0.0.1:0"), filepath.Join(dir, "etc", "tls.crt")
	}
	if s.KMSKey != "" {
		args = append(args, "--kms-keys", s.KMSKey)
	}
	child, err := s.run(exec.Command(s.Ashlar, args...), subprocess.Options{ReadyLine: true})
	if err != nil {
		return err
	}
	line, err := child.ReadyLine(ctx)
	if err != nil {
		return child.Failure(err)
	}
	var ready struct {
		S3       string `json:"s3"`
		SecureS3 string `json:"s3_tls"`
		Access   string `json:"access_key"`
		Secret   string `json:"secret_key"`
	}
	if err := json.Unmarshal(line, &ready); err != nil {
		return err
	}
	s.Endpoints, s.AccessKey, s.SecretKey = []string{cmp.Or(ready.SecureS3, ready.S3)}, ready.Access, ready.Secret
	return s.await(ctx, func() error {
		st, err := s.ashlarStatus(ctx)
		if err != nil || len(st.Classes) == 0 {
			return cmp.Or(err, errors.New("its status has no storage class"))
		}
		s.smallMax = st.Classes[0].SmallMax
		s.traits[redundancy] = s.ashlarRedundancy()
		return nil
	})
}

func (s *side) ashlarRedundancy() string {
	data, parity := s.code()
	return fmt.Sprintf("%d+%d, and three copies of objects up to %s", data, parity, report.Size(s.smallMax))
}

// AsSeparateMachines returns the flags with which three hosts of a program's `ashlar dev` stand for three
// machines. The last release, with which benchmarks compare, needs and accepts none.
func AsSeparateMachines(ctx context.Context, program string) []string {
	const flag = "--wait-for-journal"
	help, _ := exec.CommandContext(ctx, program, "dev", "--help").Output() // the start reports a failure
	if !strings.Contains(string(help), flag) {
		return nil
	}
	return []string{flag + "=false"}
}

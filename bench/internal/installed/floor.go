package installed

import (
	"bytes"
	"context"
	"encoding/json"
	"os/exec"
	"path/filepath"
	"strings"

	"ashlar/bench/internal/floor"
	"ashlar/internal/subprocess"
)

// floor starts the server of package floor. It needs smallMax.
func (s *side) floor(ctx context.Context) error {
	s.About, s.Server.Floor = "one process with only the required hashes, ciphers and device I/O", true
	s.NoRebuild = "it does not rebuild"
	s.traits = map[string]string{
		md5:        "computed, as the ETag shows",
		redundancy: s.ashlarRedundancy(),
		reads:      directReads,
		flushes:    "data; it has no metadata",
		endpoints:  "one",
	}
	o, err := s.floorOptions()
	if err != nil {
		return err
	}
	raw, err := json.Marshal(o)
	if err != nil {
		return err
	}
	cmd := exec.Command(s.program, "bench", "floor")
	cmd.Stdin = bytes.NewReader(raw)
	child, err := s.run(cmd, subprocess.Options{ReadyLine: true})
	if err != nil {
		return err
	}
	url, err := child.ReadyLine(ctx)
	if err != nil {
		return child.Failure(err)
	}
	s.Endpoints = []string{strings.TrimSpace(string(url))}
	return nil
}

func (s *side) floorOptions() (o floor.Options, err error) {
	o = floor.Options{Dir: s.dir, SmallMax: s.smallMax, Encryption: s.Server.Encryption, SecretKey: s.SecretKey}
	o.Data, o.Parity = s.code()
	if s.TLS == TLSAll {
		o.CertFile, o.KeyFile, err = writeCertificate(filepath.Join(s.dir, "certs"))
		s.CAFile = o.CertFile
	}
	return o, err
}

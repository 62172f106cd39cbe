package installed

import (
	"context"
	"strings"
	"testing"

	"ashlar"
	"ashlar/bench/internal/floor"
	"ashlar/bench/peers"
	"ashlar/bench/s3"
)

func TestFloorPassesTheChecksOfEveryRow(t *testing.T) {
	for tls, encryption := range map[string]string{TLSAll: s3.SSES3, TLSNone: ""} {
		s := &side{Options: Options{Hosts: 1, TLS: tls}, dir: t.TempDir(), smallMax: 128 * ashlar.KiB, traits: map[string]string{},
			Server: peers.Server{AccessKey: "bench", SecretKey: "secret", Encryption: encryption}}
		serveFloor(t, s)
		if err := s.verify(t.Context()); err != nil {
			t.Errorf("TLS %s: %v", tls, err)
		}
		trust, err := s3.Trust(s.CAFile, false)
		if err != nil {
			t.Fatal(err)
		}
		o := s3.Options{Endpoints: s.Endpoints, AccessKey: s.AccessKey, SecretKey: s.SecretKey, TLS: trust, Encryption: encryption,
			Objects: 2, Count: 2, Concurrent: 2, Verify: true}
		for _, o.Operation = range s3.Operations() {
			o.Bytes = 200_001
			if o.Operation == s3.Multipart {
				o.Bytes += 8 * ashlar.MiB
			}
			if rep, err := s3.Run(t.Context(), o); err != nil || rep.Errors() > 0 {
				t.Errorf("TLS %s, %s: %v, %+v", tls, o.Operation, err, rep)
			}
		}
		o.SecretKey = "another"
		if _, err := s3.Run(t.Context(), o); err == nil || !strings.Contains(err.Error(), "403") {
			t.Errorf("TLS %s, with a wrong key: %v", tls, err)
		}
	}
}

// serveFloor runs the floor in this process until the test ends.
func serveFloor(t *testing.T, s *side) {
	o, err := s.floorOptions()
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	urls, ended := make(chan string), make(chan error)
	go func() { ended <- floor.Serve(ctx, o, func(url string) { urls <- url }) }()
	select {
	case url := <-urls:
		s.Endpoints = []string{url}
		t.Cleanup(func() { stop(); <-ended })
	case err := <-ended:
		stop()
		t.Fatal(err)
	}
}

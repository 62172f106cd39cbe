package dev_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/race/racetest"
	placeclient "ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

// TestStatus asks every placement member, the admin endpoint and the command
// how the cluster is: all say the same, and it is right.
func TestStatus(t *testing.T) {
	t.Parallel()
	cfg := clustertest.Config(t)
	cfg.MissingAfter, cfg.Members = clustertest.MissingSoon, racetest.Scaled(5, 3)
	p := clustertest.StartMany(t, cfg)
	client := clustertest.S3Client(t, p.S3(), cfg)
	clustertest.MakeBucket(t, client)
	clustertest.PutAll(t, client, clustertest.Samples(10, "status"))

	same := func(want health.Verdict, reads, writes health.Survival, codes ...string) {
		t.Helper()
		devtest.Eventually(t, time.Minute, func() error { return sameStatus(t, p, want, reads, writes, codes) })
	}
	same(health.Healthy, health.Survival{Disks: 2, Hosts: 1, Zones: 1}, health.Survival{Disks: 19, Hosts: 1, Zones: 1})
	clustertest.Apply(t, p, dev.KillDisk, "b1/d02")
	same(health.Degraded, health.Survival{Disks: 1, Hosts: 1, Zones: 0}, health.Survival{Disks: 18, Hosts: 1, Zones: 1}, health.DiskFailed)
	sameHosts(t, p, "b1/d02")
	clustertest.Apply(t, p, dev.KillHost, "c2")
	same(health.AtRisk, health.Survival{Disks: 0, Hosts: 0, Zones: 0}, health.Survival{Disks: 14, Hosts: 0, Zones: 0},
		health.HostDown, health.DiskFailed)
	clustertest.Apply(t, p, dev.ReviveHost, "c2")
	clustertest.Apply(t, p, dev.ReviveDisk, "b1/d02")
	same(health.Healthy, health.Survival{Disks: 2, Hosts: 1, Zones: 1}, health.Survival{Disks: 19, Hosts: 1, Zones: 1})

	// A member that is away is named, and the others still answer.
	p.StopProcess("p2")
	devtest.Eventually(t, time.Minute, func() error {
		s, err := p.Status(t.Context())
		if err == nil && (s.Verdict != health.Degraded || !clustertest.Raised(s, health.QuorumDegraded, "p2")) {
			err = fmt.Errorf("%s, %v", s.Verdict, s.Codes)
		}
		return err
	})
}

// sameStatus asks everybody and compares.
func sameStatus(t *testing.T, p *dev.Processes, verdict health.Verdict, reads, writes health.Survival, codes []string) error {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	first := ""
	for _, ask := range askers(t, p) {
		s, err := ask.status(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", ask.who, err)
		}
		if s.Scrub == nil {
			return fmt.Errorf("%s: no disk reports its scrub", ask.who)
		}
		s.Capacity = health.Capacity{}                                           // usage moves
		s.Scrub.LastSeconds, s.Scrub.DueSeconds, s.Scrub.OldestSeconds = 0, 0, 0 // as time does
		s.Journal = nil                                                          // and its lag
		s.Room, s.StateFreeBytes = nil, nil                                      // the journal and the metadata take free space
		for i := range s.Classes {
			c := &s.Classes[i]
			c.Capacity, c.UsableBytes, c.Room = health.Capacity{}, 0, nil
		}
		b, err := json.Marshal(s)
		if err != nil {
			return err
		}
		if first == "" {
			first = string(b)
		}
		if string(b) != first {
			return fmt.Errorf("%s says\n%s\nand the first said\n%s", ask.who, b, first)
		}
		if s.Verdict != verdict || s.Reads != reads || s.Writes != writes || s.AsOf != "" {
			return fmt.Errorf("%s: %s, survives %+v for reads and %+v for writes, as of %q, want %s, %+v and %+v",
				ask.who, s.Verdict, s.Reads, s.Writes, s.AsOf, verdict, reads, writes)
		}
		for _, code := range codes {
			if !clustertest.Raised(s, code, "") {
				return fmt.Errorf("%s: %s is not raised: %v", ask.who, code, s.Codes)
			}
		}
	}
	return nil
}

// sameHosts asks every member for the disks: one has failed, and of all is known which
// devices they are and how full. The console is there.
func sameHosts(t *testing.T, p *dev.Processes, failed string) {
	t.Helper()
	for _, addr := range p.Members() {
		c, err := placeclient.New(placeclient.Config{Members: []string{addr}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		// A member promises a response only eventually: by design it is Unavailable while it knows
		// no leader, or that one is late. The first other result is checked.
		var hosts []health.Host
		devtest.Eventually(t, time.Minute, func() error {
			if hosts, err = c.Hosts(t.Context()); ashlar.Is(err, ashlar.Unavailable) {
				return err
			}
			return nil
		})
		if err != nil || len(hosts) != len(p.Config().Layout()) {
			t.Fatalf("%s: %d hosts, %v", addr, len(hosts), err)
		}
		for _, h := range hosts {
			for _, d := range h.Disks {
				if (d.Code == health.DiskFailed) != (d.Name == failed) || !d.Heard || d.Bytes == 0 || d.Drive.Path == "" {
					t.Errorf("%s: %+v", addr, d)
				}
			}
		}
	}
	a, err := http.Get(p.Console())
	if err != nil {
		t.Fatal(err)
	}
	defer a.Body.Close()
	if a.StatusCode != http.StatusOK || a.Request.URL.Path != "/sign-in" {
		t.Errorf("%s: %s", a.Request.URL, a.Status)
	}
}

type asker struct {
	who    string
	status func(context.Context) (health.Status, error)
}

// askers are all who can be asked: each member through a client of its own,
// the admin endpoint, and the command with each member and with the directory.
func askers(t *testing.T, p *dev.Processes) (all []asker) {
	for i, addr := range p.Members() {
		all = append(all, asker{"member " + p.MemberNames()[i], func(ctx context.Context) (health.Status, error) {
			c, err := placeclient.New(placeclient.Config{Members: []string{addr}})
			if err != nil {
				return health.Status{}, err
			}
			defer c.Close()
			return c.Status(ctx)
		}}, asker{"ashlar status --placement " + p.MemberNames()[i], statusCommand(devtest.Program(t), "--placement", addr)})
	}
	remote, err := dev.Find(p.Config().Dir)
	if err != nil {
		t.Fatal(err)
	}
	return append(all, asker{"the admin endpoint", remote.Status}, asker{"ashlar status --dir", statusCommand(devtest.Program(t), "--dir", p.Config().Dir)})
}

// statusCommand runs `ashlar status`.
func statusCommand(program string, args ...string) func(context.Context) (health.Status, error) {
	return func(ctx context.Context) (s health.Status, err error) {
		out, err := exec.CommandContext(ctx, program, append([]string{"status", "--json"}, args...)...).Output()
		if err != nil {
			return s, err
		}
		return s, json.Unmarshal(out, &s)
	}
}

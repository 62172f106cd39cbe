//go:build integration

package recovery

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

// statusSays waits until `ashlar status` prints the texts.
func statusSays(t *testing.T, members []string, texts ...string) {
	t.Helper()
	devtest.Eventually(t, patience, func() error {
		p := start(t, "status", "--placement", strings.Join(members, ","))
		if slices.ContainsFunc(texts, func(text string) bool { return !p.prints(t, text) }) {
			time.Sleep(500 * time.Millisecond)
			return errors.New(p.output())
		}
		return nil
	})
}

func TestShardsFromOneReplicaAndFromTheJournal(t *testing.T) {
	cfg := config(t, 3, 1, 2)
	cfg.MissingAfter = clustertest.MissingSoon
	p := clustertest.StartMany(t, cfg)
	c := clustertest.S3Client(t, p.S3(), cfg)
	prepare(t, p, c)
	h := fill(t, c)
	start(t, "recover", "shard", "1", "--dir", cfg.Dir).ends(t, 3, "nothing needs recovery")
	lose := func(hosts ...string) {
		t.Helper()
		devtest.AwaitHealthy(t, patience, p.Status)
		for _, host := range hosts {
			p.Pause(host)
		}
		for _, host := range hosts {
			clustertest.Apply(t, p, dev.KillHost, host)
			erase(t, cfg.Dir, "hosts/"+host+"/state")
		}
		for _, host := range hosts {
			clustertest.Apply(t, p, dev.ReviveHost, host)
		}
		statusSays(t, p.Members(), "6 metadata shards (", "otherwise `ashlar recover`")
	}

	lose("a1", "b1")
	start(t, "recover", "shard", "0", "--dir", cfg.Dir).ends(t, 0, "Continue shard 0 from its replica on c1")
	start(t, "recover", "--dir", cfg.Dir).ends(t, 0, "Continue shard 5 from its replica on c1", "no row names: 0 stripes")
	h.check(t, c, time.Now())
	in := clustertest.NewInspector(t, p.Placement())
	devtest.Eventually(t, patience, func() error {
		m, err := in.CurrentMap(t.Context())
		if err != nil {
			return err
		}
		for i, sh := range m.Shards {
			if len(sh.Replicas) < 3 || sh.Changing() {
				return fmt.Errorf("shard %d: %+v", i, sh)
			}
		}
		return nil
	})
	must(t, h.step(t.Context(), c, firstSteps))
	clustertest.AwaitJournaled(t, p.Status)
	awaitSettledJournals(t, p)

	lose("a1", "b1", "c1")
	start(t, "recover", "shard", "3", "--dir", cfg.Dir).ends(t, 0, "Write shard 3 from the journal")
	start(t, "recover", "--dir", cfg.Dir).ends(t, 0, "Write shard 0 from the journal", "no row names: 0 stripes")
	h.check(t, c, time.Now())
	must(t, h.step(t.Context(), c, firstSteps+1))
	devtest.Eventually(t, patience, func() error {
		m, err := in.CurrentMap(t.Context())
		if err == nil && m.Restore.Created.IsZero() {
			t.Error("pieces without a row are not kept")
		}
		return err
	})
}

// awaitSettledJournals waits until no leader will change. One that has joined from a snapshot lacks the
// log that continues the journal, so the shard has no usable checkpoint for a moment.
func awaitSettledJournals(t *testing.T, p *dev.Processes) {
	t.Helper()
	devtest.Eventually(t, patience, func() error {
		shards, err := p.Placement().Shards(t.Context())
		if err != nil {
			return err
		}
		m := p.Map()
		for i, sh := range shards {
			if preferred := m.Host(m.Shards[i].Replicas[0].Host).Name; sh.Leader != preferred {
				return fmt.Errorf("%q leads shard %d, not %s", sh.Leader, i, preferred)
			}
		}
		st, err := p.Status(t.Context())
		if err == nil && (st.Journal == nil || st.Journal.Complete < len(shards)) {
			err = fmt.Errorf("journals: %+v", st.Journal)
		}
		return err
	})
}

func TestQuorumFromOneMemberAndFromTheHosts(t *testing.T) {
	cfg := config(t, 1, 1, 6)
	cfg.MissingAfter = clustertest.MissingSoon
	cfg.Members = 5
	p := clustertest.StartMany(t, cfg)
	c := clustertest.S3Client(t, p.S3(), cfg)
	prepare(t, p, c)
	h := fill(t, c)
	cluster := p.Map().Cluster
	crash(p)
	members := func() (all []*process) {
		for _, name := range p.MemberNames() {
			all = append(all, start(t, "placement", "--config", etc(cfg, name+".toml")))
		}
		return all
	}

	erase(t, cfg.Dir, "placement/p[1245]")
	statusSays(t, p.Members(), "are lost, run `ashlar recover`")
	left := start(t, "placement", "--config", etc(cfg, "p3.toml"))
	statusSays(t, p.Members(), "`ashlar recover` on one that is left")
	start(t, "recover", "quorum", "--config", etc(cfg, "p3.toml")).ends(t, 3, "p3 has epoch")
	left.stop(syscall.SIGKILL)
	start(t, "recover", "quorum", "--config", etc(cfg, "p3.toml")).ends(t, 0, "Risk:", "p3 continues")
	running := []*process{start(t, "placement", "--config", etc(cfg, "p3.toml"))}
	statusSays(t, p.Members(), "1 of 5 placement members vote")
	for _, name := range []string{"p1", "p2", "p4", "p5"} {
		running = append(running, start(t, "placement", "--config", etc(cfg, name+".toml")))
	}
	host := start(t, "daemon", "--config", etc(cfg, "a1.toml"))
	gateway := start(t, "gateway", "--config", etc(cfg, "g1.toml"))
	h.check(t, c, time.Now())
	start(t, "recover", "quorum", "--config", etc(cfg, "p3.toml")).ends(t, 3, "needs no recovery")

	for _, m := range running {
		m.stop(syscall.SIGKILL)
	}
	erase(t, cfg.Dir, "placement")
	running = members()
	statusSays(t, p.Members(), "hosts of an existing cluster are running: run `ashlar recover quorum`")
	start(t, "recover", "--placement", strings.Join(p.Members(), ","), "--devices", cfg.Dir+"/hosts/a1/*.disk", "--work-dir", t.TempDir(),
		"--keyring", etc(cfg, "keyring")).ends(t, 3, "daemons are still running")
	start(t, "recover", "quorum", "--placement", strings.Join(p.Members(), ","), "--host-addresses", p.Map().Hosts[0].RPC).ends(t, 0, "Risk:")
	statusSays(t, p.Members(), "HEALTHY")
	must(t, h.step(t.Context(), c, firstSteps))
	for _, service := range slices.Concat(running, []*process{host, gateway}) {
		service.stop(syscall.SIGKILL)
	}

	erase(t, cfg.Dir, "placement")
	running = members()
	start(t, "recover", "quorum", "--placement", strings.Join(p.Members(), ","), "--from-disks", "--devices", cfg.Dir+"/hosts/a1/*.disk",
		"--keyring", etc(cfg, "keyring")).ends(t, 0, "Risk:")
	for _, m := range running {
		m.stop(syscall.SIGTERM)
	}
	p = clustertest.StartMany(t, cfg)
	h.check(t, c, time.Now())
	if p.Map().Cluster != cluster {
		t.Error("the cluster has another id")
	}
}

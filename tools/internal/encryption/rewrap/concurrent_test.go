package rewrap

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/store/row"
)

// interrupted runs a function before each scan of the objects, or each commit of one.
type interrupted struct {
	meta.Store
	beforeScan, beforeCommit func()
}

func (i *interrupted) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	if i.beforeScan != nil && len(req.Start) > 0 && req.Start[0] == row.KindObject {
		i.beforeScan()
	}
	return i.Store.Scan(ctx, shard, req)
}

func (i *interrupted) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	if i.beforeCommit != nil && len(txn.Puts) > 0 && txn.Puts[0].Key[0] == row.KindObject {
		i.beforeCommit()
	}
	return i.Store.Commit(ctx, shard, txn)
}

// moving is a cluster whose only object is to move from the key "old" to the key "new".
type moving struct {
	*rig
	gateway *rigGateway
	text    string
	removed bool
}

func newMoving(t *testing.T) *moving {
	m := &moving{rig: newRig(t), text: line(keyring.KindS3, "s3") + line(keyring.KindKMS, "old") + line(keyring.KindKMS, "new")}
	m.gateway = m.start("g1", m.text)
	t.Cleanup(m.gateway.stop)
	pass()
	must(m.gateway.put("k", "old"))
	time.Sleep(time.Minute)
	return m
}

func (m *moving) rewrap(rows meta.Store, moves map[string]string) (*Report, error) {
	c := *m.Cluster
	c.Meta = rows
	return c.Rewrap(m.t.Context(), Request{Ring: must(keyring.Parse([]byte(m.text))), KMS: moves})
}

// removeIfUnused does to the key "new" what `ashlar keyring remove` does with a report.
func (m *moving) removeIfUnused(r *Report) {
	if m.removed = !r.of(keyring.Key{Kind: keyring.KindKMS, Name: "new"}).UnusedSince.IsZero(); m.removed {
		rest, _, _ := strings.Cut(m.text, keyring.KindKMS+" new ")
		m.gateway.copy(rest)
	}
}

// wantReadable requires that the gateway's file opens the object, also after a restart.
func (m *moving) wantReadable(rewrapErr error) {
	m.t.Helper()
	if (rewrapErr != nil) != m.removed {
		m.t.Errorf("the key was removed: %v; the rewrap: %v", m.removed, rewrapErr)
	}
	if lost := m.unreadable(&rigGateway{Live: must(keyring.Follow(m.gateway.path))}); len(lost) > 0 {
		m.t.Errorf("the object needs %v, which was called unused and removed", lost)
	}
}

var oldToNew = map[string]string{"old": "new"}

func TestNoCommandRemovesTheKeyThatARewrapMovesTo(t *testing.T) {
	others := map[string]func(*moving) *Report{
		"status": func(m *moving) *Report { return must(m.Survey(m.t.Context())) },
		"rewrap": func(m *moving) *Report { return must(m.rewrap(m.Meta, nil)) },
	}
	for name, other := range others {
		for when, interrupt := range map[string]func(*moving, func()) *interrupted{
			"before the scan":   func(m *moving, f func()) *interrupted { return &interrupted{Store: m.Meta, beforeScan: f} },
			"before the commit": func(m *moving, f func()) *interrupted { return &interrupted{Store: m.Meta, beforeCommit: f} },
			"during a long scan": func(m *moving, f func()) *interrupted {
				return &interrupted{Store: m.Meta, beforeScan: sync.OnceFunc(func() { time.Sleep(time.Minute); f() })}
			},
			"before the start": func(m *moving, f func()) *interrupted { f(); return &interrupted{Store: m.Meta} },
		} {
			t.Run(name+" "+when, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					m := newMoving(t)
					_, err := m.rewrap(interrupt(m, sync.OnceFunc(func() { m.removeIfUnused(other(m)) })), oldToNew)
					m.wantReadable(err)
				})
			})
		}
	}
}

func TestARewrapBehindTheScanOfAStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMoving(t)
		status := *m.Cluster
		status.Meta = &behindScan{Store: m.Meta, then: func() { must(m.rewrap(m.Meta, oldToNew)) }}
		m.removeIfUnused(must(status.Survey(t.Context())))
		m.wantReadable(nil)
	})
}

func TestARewrapUsesAnUnusedKeyThatIsNotRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMoving(t)
		must(m.Survey(t.Context()))
		r := must(m.rewrap(m.Meta, oldToNew))
		m.removeIfUnused(r)
		if r.Rewrapped != 1 {
			t.Errorf("%+v", r)
		}
		m.wantReadable(nil)
	})
}

func TestARewrapStopsWhenItsKeyIsAbandoned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMoving(t)
		abandon := sync.OnceFunc(func() {
			must(0, m.Forget(t.Context(), nil, []string{"new"}))
			pass()
		})
		if _, err := m.rewrap(&interrupted{Store: m.Meta, beforeScan: abandon}, oldToNew); !ashlar.Is(err, ashlar.Denied) {
			t.Errorf("the rewrap: %v", err)
		}
		if u := must(m.Survey(t.Context())).of(keyring.Key{Kind: keyring.KindKMS, Name: "new"}); u.Versions > 0 {
			t.Errorf("%+v", u)
		}
	})
}

// The shards are rewrapped in parallel, so one commit can wait for the renewal of another.
func TestACommitGivesUpBehindASlowRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMoving(t)
		must(m.Survey(t.Context())) // the renewal of an unused key waits for the gateways
		h := m.newHold(Request{Ring: must(keyring.Parse([]byte(m.text))), KMS: oldToNew}.targets())
		renewed := make(chan error)
		go func() { renewed <- h.renew(t.Context()) }()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), patience/2)
		defer cancel()
		if err := h.Commit(ctx, 0, &meta.Txn{}); !ashlar.Is(err, ashlar.Unavailable) {
			t.Errorf("the commit: %v", err)
		}
		must(0, <-renewed)
	})
}

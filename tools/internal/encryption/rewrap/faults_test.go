package rewrap

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/health"
	"ashlar/s3gw/inventory"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// failingCall counts a command's calls to the metadata and the quorum, and fails one of them.
type failingCall struct {
	meta.Store
	left atomic.Int64
	// repeatable says that the call was the commit of an object, which the store may repeat.
	repeatable atomic.Bool
}

var errFailingCall = errors.New("the call fails")

func (m *failingCall) fails() bool { return m.left.Add(-1) == 0 }

func (m *failingCall) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	if string(key) != string(positionKey) && m.fails() { // a lost position does no harm
		return meta.Row{}, errFailingCall
	}
	return m.Store.Get(ctx, shard, key)
}

func (m *failingCall) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	if m.fails() {
		return meta.ScanPage{}, errFailingCall
	}
	return m.Store.Scan(ctx, shard, req)
}

func (m *failingCall) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	if m.fails() {
		m.repeatable.Store(len(txn.Puts) > 0 && txn.Puts[0].Key[0] == row.KindObject)
		return errFailingCall
	}
	return m.Store.Commit(ctx, shard, txn)
}

// withEveryUse returns a cluster whose gateway has stopped. An object needs the key old, and the
// settings of the bucket name two more. Nothing needs the key spare.
func withEveryUse(t *testing.T) (*rig, *rigGateway, Request) {
	r, text := newRig(t), line(keyring.KindS3, "old")
	for _, name := range []string{"first", "default", "inventory", "spare"} {
		text += line(keyring.KindKMS, name)
	}
	g := r.start("g", text)
	pass()
	must(g.put("object", ""))
	must(0, g.store.SetEncryption(t.Context(), "bucket", &store.Encryption{Mode: store.SSEKMS, KeyID: "default"}))
	must(0, g.store.PutSetting(t.Context(), "bucket", inventory.Reader.Name, must(json.Marshal([]s3.Inventory{{KeyID: "inventory"}}))))
	text += line(keyring.KindS3, "new")
	g.copy(text)
	pass()
	g.stop()
	time.Sleep(2 * settle)
	return r, g, Request{Ring: must(keyring.Parse([]byte(text)))}
}

// markedUnused returns the names of the keys that the roster lets the gateways remove.
func (r *rig) markedUnused() string {
	var names []string
	for _, a := range must(keyring.ReadRoster(r.t.Context(), r.Meta)).Accepted {
		if !a.Unused.IsZero() {
			names = append(names, a.Name)
		}
	}
	return strings.Join(names, " ")
}

func TestACommandReportsEachFailedCallAndFreesNoNeededKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, g, req := withEveryUse(t)
		before := r.snapshot()
		for name, command := range map[string]struct {
			run    func(c *Cluster) error
			unused string
		}{
			"status": {func(c *Cluster) error { _, err := c.Survey(t.Context()); return err }, "spare"},
			"rewrap": {func(c *Cluster) error { _, err := c.Rewrap(t.Context(), req); return err }, "old spare"},
		} {
			for n := int64(1); ; n++ {
				r.restore(before)
				rows, c := &failingCall{Store: r.Meta}, *r.Cluster
				rows.left.Store(n)
				c.Meta, c.Status = rows, func(ctx context.Context) (health.Status, error) {
					if rows.fails() {
						return health.Status{}, errFailingCall
					}
					return r.Status(ctx)
				}
				err, unused := command.run(&c), r.markedUnused()
				if rows.left.Load() > 0 {
					if err != nil || unused != command.unused {
						t.Errorf("%s without a failure: %q are unused, %v", name, unused, err)
					}
					break
				}
				repeated := err == nil && rows.repeatable.Load() && unused == command.unused
				if !repeated && (!errors.Is(err, errFailingCall) || unused != "" && unused != "spare") || len(r.unreadable(g)) > 0 {
					t.Errorf("%s, call %d: %q are unused, %v", name, n, unused, err)
				}
			}
		}
	})
}

// Only a scan of all rows proves that nothing has a name.
func TestAFailedCallDoesNotMakeAKeyUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _, _ := withEveryUse(t)
		forget := func(failing int64) (calls int64, err error) {
			rows, c := &failingCall{Store: r.Meta}, *r.Cluster
			rows.left.Store(failing)
			c.Meta = rows
			err = c.Forget(t.Context(), nil, []string{"absent"})
			return failing - rows.left.Load(), err
		}
		calls, err := forget(0)
		if err == nil || !strings.Contains(err.Error(), "is not known") {
			t.Fatalf("without a failure: %v", err)
		}
		for _, n := range []int64{calls - 1, calls} { // the end of the scan, and the read of the roster
			if _, err := forget(n); !errors.Is(err, errFailingCall) {
				t.Errorf("call %d of %d fails: %v", n, calls, err)
			}
		}
	})
}

func TestAScanInDoubtMarksNoKeyAsUnused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, g, _ := withEveryUse(t)
		before := r.snapshot()
		damage := func(kind byte) func(snapshot, *health.Status) {
			return func(rows snapshot, _ *health.Status) {
				for key := range rows {
					if key[0] == kind {
						rows[key] = []byte{0xff, 0xff}
					}
				}
			}
		}
		status := func(st health.Status) func(snapshot, *health.Status) {
			return func(_ snapshot, to *health.Status) { *to = st }
		}
		for name, c := range map[string]struct {
			change func(snapshot, *health.Status)
			unsure string // empty if the scan fails
		}{
			"a damaged object": {damage(row.KindObject), "rows are damaged"},
			"a damaged bucket": {damage(row.KindBucket), ""},
			"a damaged inventory": {func(rows snapshot, _ *health.Status) {
				r.restore(rows)
				must(0, g.store.PutSetting(t.Context(), "bucket", inventory.Reader.Name, []byte("[")))
				maps.Copy(rows, r.snapshot())
			}, ""},
			"an older gateway is offline": {func(rows snapshot, _ *health.Status) {
				var roster keyring.Roster
				must(0, json.Unmarshal(rows[rosterRow], &roster))
				roster.Gateways = append([]keyring.Gateway{{Name: "h"}}, roster.Gateways...)
				rows[rosterRow] = must(json.Marshal(roster))
			}, "h does not report"},
			"an old status": {status(health.Status{AsOf: "noon"}), ""},
			"a new gateway": {status(health.Status{Gateways: []health.Gateway{{Name: "h", ReportsKeys: true}}}), "h does not report"},
			"version 2":     {status(health.Status{Gateways: []health.Gateway{{Name: "g"}}}), "g does not report"},
		} {
			rows, st := maps.Clone(before), health.Status{}
			c.change(rows, &st)
			r.restore(rows)
			r.Status = func(context.Context) (health.Status, error) { return st, nil }
			report, err := r.Survey(t.Context())
			if (err != nil) != (c.unsure == "") || err == nil && !strings.Contains(report.Unsure, c.unsure) || r.markedUnused() != "" {
				t.Errorf("%s: %q are unused; %+v, %v", name, r.markedUnused(), report, err)
			}
		}
	})
}

func TestAnInterruptEndsTheWaitForWritesInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _, _ := withEveryUse(t)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		rows := &failingCall{Store: r.Meta}
		r.Meta, r.Say = rows, func(string, ...any) { cancel() }
		_, err := r.survey(ctx, rows, nil, func(*keyring.Roster) time.Time { return time.Now() }, nil)
		if calls := -rows.left.Load(); !errors.Is(err, context.Canceled) || calls != 1 {
			t.Errorf("%v after %d calls, want only the first read of the roster", err, calls)
		}
	})
}

// The commit of a row may or may not take effect, so the row needs both keys.
func TestAScanCountsARewrappedRowForBothKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _, req := withEveryUse(t)
		report, w := &Report{}, &wrapper{Request: req, ctx: t.Context()}
		must(0, r.scan(t.Context(), r.Meta, must(keyring.ReadRoster(t.Context(), r.Meta)), w.wrap, nil, report))
		for _, name := range []string{"old", "new"} {
			if u := report.of(keyring.Key{Kind: keyring.KindS3, Name: name}); !u.hasData() {
				t.Errorf("%+v", u)
			}
		}
	})
}

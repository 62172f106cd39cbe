package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

var errInjected = ashlar.E("test", "", ashlar.Unavailable, errors.New("injected"))

// holder is a replica of a shard.
type holder struct {
	host  ashlar.HostID
	shard ashlar.ShardID
}

// threeHosts has a replica of each shard on each host, and host 2 leads. A shard has one row. The hosts
// check the order of the steps.
type threeHosts struct {
	t *testing.T
	// before may fail a call or change the index of its response. The hosts are locked meanwhile.
	before   func(holder, wire.BackupRequest, *wire.BackupReply) error
	pageTime time.Duration

	mu             sync.Mutex
	m              *topology.Map
	frozen, pinned map[holder]bool
	calls          map[wire.BackupStep]int
	contexts       []context.Context
}

const leaderHost, pinnedIndex = 2, 7

func newThreeHosts(t *testing.T, shards int) *threeHosts {
	_, info, _ := image(t)
	c := &threeHosts{t: t, m: info.Map, frozen: map[holder]bool{}, pinned: map[holder]bool{}, calls: map[wire.BackupStep]int{}}
	c.before = func(holder, wire.BackupRequest, *wire.BackupReply) error { return nil }
	c.m.Level, c.m.NextHost, c.m.Shards = topology.Level6, 4, nil
	c.m.Hosts = append(c.m.Hosts, topology.Host{ID: 2, Name: "a2", Zone: "a"}, topology.Host{ID: 3, Name: "a3", Zone: "a"})
	for range shards {
		c.addShard()
	}
	return c
}

func (c *threeHosts) addShard() {
	m, id := c.m.Clone(), c.m.NextReplica
	m.Shards = append(m.Shards, topology.Shard{Replicas: []topology.Replica{{ID: id, Host: 1}, {ID: id + 1, Host: 2}, {ID: id + 2, Host: 3}}})
	m.NextReplica += 3
	c.m = m
}

func (c *threeHosts) cluster() Cluster {
	return Cluster{
		Maps: func() *topology.Map { c.mu.Lock(); defer c.mu.Unlock(); return c.m },
		Dial: func(id ashlar.HostID) (wire.Shards, error) {
			if id == 0 {
				c.t.Error("host 0 is called")
			}
			return oneOfThree{c: c, id: id}, nil
		},
	}
}

type oneOfThree struct {
	wire.Shards
	c  *threeHosts
	id ashlar.HostID
}

func (h oneOfThree) Backup(ctx context.Context, req wire.BackupRequest) (wire.BackupReply, error) {
	c, at, reply := h.c, holder{h.id, req.Shard}, wire.BackupReply{Index: pinnedIndex}
	if req.Step == wire.BackupExport && req.Start == nil {
		time.Sleep(c.pageTime)
		reply.Page.Rows = []meta.Row{{Key: []byte("key"), Value: []byte("value")}}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calls[req.Step]++
	c.contexts = append(c.contexts, ctx)
	if err := c.before(at, req, &reply); err != nil {
		return wire.BackupReply{}, err
	}
	if req.Token == (ashlar.RequestID{}) {
		c.t.Errorf("step %d has no token", req.Step)
	}
	switch req.Step {
	case wire.BackupFreeze:
		if h.id != leaderHost {
			return wire.BackupReply{}, &wire.NotLeader{}
		}
		c.frozen[at] = true
	case wire.BackupThaw:
		delete(c.frozen, at)
	case wire.BackupPin, wire.BackupPinFollower:
		if !c.frozen[holder{leaderHost, 0}] || !c.frozen[holder{leaderHost, 1}] || (req.Step == wire.BackupPin) != (h.id == leaderHost) {
			c.t.Errorf("step %d on %v while %v are frozen", req.Step, at, c.frozen)
		}
		c.pinned[at] = true
	case wire.BackupExport:
		if !c.pinned[at] {
			return wire.BackupReply{}, ashlar.E("test", "", ashlar.Stale, nil)
		}
	case wire.BackupRelease:
		delete(c.pinned, at)
	}
	return reply, nil
}

// fail makes a step fail some times, on the replicas of shard 1.
func (c *threeHosts) fail(step wire.BackupStep, times int) {
	failed := map[holder]int{}
	c.before = func(at holder, req wire.BackupRequest, _ *wire.BackupReply) error {
		if req.Step != step || at.shard != 1 || failed[at] == times {
			return nil
		}
		failed[at]++
		return errInjected
	}
}

func (c *threeHosts) wantNothingLeft() {
	c.t.Helper()
	if len(c.frozen)+len(c.pinned) > 0 {
		c.t.Errorf("%v are still frozen, and %v pinned", c.frozen, c.pinned)
	}
	for _, ctx := range c.contexts {
		if _, bounded := ctx.Deadline(); !bounded || ctx.Err() == nil {
			c.t.Fatalf("a call has no deadline, or keeps its timer: %v", ctx)
		}
	}
}

// mustCreate returns what a new backup says of itself.
func (c *threeHosts) mustCreate() Info {
	c.t.Helper()
	var out bytes.Buffer
	info, err := Create(c.t.Context(), c.cluster(), &out)
	read, errRead := Read(&out, Visitor{})
	if err != nil || errRead != nil || read.ID != info.ID || read.Rows != info.Rows || read.Rows != uint64(len(c.m.Shards)) {
		c.t.Fatalf("%+v: %v; read %+v: %v", info, err, read, errRead)
	}
	c.wantNothingLeft()
	return read
}

func TestBackupOutlivesOneFailureOfAnyStep(t *testing.T) {
	for step, delay := range map[wire.BackupStep]time.Duration{
		wire.BackupFreeze: pinPause, wire.BackupPin: pinPause, wire.BackupPinFollower: 0, wire.BackupExport: 0,
	} {
		synctest.Test(t, func(t *testing.T) {
			c, began := newThreeHosts(t, 2), time.Now()
			c.fail(step, 1)
			if info := c.mustCreate(); info.Created.Sub(began) != delay {
				t.Errorf("step %d fails: the backup is of %v after its start", step, info.Created.Sub(began))
			}
			if step == wire.BackupPinFollower && time.Since(began) > 0 {
				t.Errorf("a follower that fails extends the freeze by %v", time.Since(began))
			}
		})
	}
}

func TestBackupEndsWhenAStepKeepsFailing(t *testing.T) {
	for step, want := range map[wire.BackupStep]time.Duration{
		wire.BackupFreeze: pinRounds * pinPause, wire.BackupPin: pinRounds * pinPause, wire.BackupExport: pageMax,
	} {
		synctest.Test(t, func(t *testing.T) {
			c, began := newThreeHosts(t, 2), time.Now()
			c.fail(step, -1)
			_, err := Create(t.Context(), c.cluster(), io.Discard)
			if took := time.Since(began); !errors.Is(err, errInjected) || took < want || took > want*11/10 {
				t.Errorf("step %d fails: %v after %v", step, err, took)
			}
			c.wantNothingLeft()
		})
		synctest.Test(t, func(t *testing.T) {
			c, began := newThreeHosts(t, 2), time.Now()
			c.fail(step, -1)
			ctx, cancel := context.WithTimeout(t.Context(), pinPause/2)
			defer cancel()
			if _, err := Create(ctx, c.cluster(), io.Discard); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != pinPause/2 {
				t.Errorf("step %d fails until the deadline: %v after %v", step, err, time.Since(began))
			}
			c.wantNothingLeft()
		})
	}
}

func TestBackupOfAClusterThatIsNotThere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThreeHosts(t, 2).cluster()
		c.Dial = func(ashlar.HostID) (wire.Shards, error) { return nil, errInjected }
		if _, err := Create(t.Context(), c, io.Discard); !errors.Is(err, errInjected) {
			t.Errorf("no host is reached: %v", err)
		}
		c.Maps().Restore.Importing = true
		if _, err := Create(t.Context(), c, io.Discard); !ashlar.Is(err, ashlar.Unavailable) || errors.Is(err, errInjected) {
			t.Errorf("during a restore: %v", err)
		}
	})
}

// Rows may have moved to the new shard before the others were frozen.
func TestBackupIncludesAShardThatIsAddedMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThreeHosts(t, 2)
		c.before = func(holder, wire.BackupRequest, *wire.BackupReply) error {
			if len(c.m.Shards) == 2 {
				c.addShard()
			}
			return nil
		}
		if info := c.mustCreate(); info.Shards != 3 {
			t.Errorf("%d shards", info.Shards)
		}
	})
}

func TestBackupKeepsOfAnEarlierRestoreOnlyThatPiecesAreKept(t *testing.T) {
	for created, want := range map[time.Time]time.Time{{}: {}, time.Unix(1e9, 0): topology.KeepAll} {
		synctest.Test(t, func(t *testing.T) {
			c := newThreeHosts(t, 2)
			c.m.Restore = topology.Restore{Backup: ashlar.ID{1}, Run: ashlar.ID{2}, Created: created}
			if got := c.mustCreate().Map.Restore; !got.Backup.IsZero() || !got.Run.IsZero() || !got.Created.Equal(want) {
				t.Errorf("after a restore as of %v: %+v", created, got)
			}
		})
	}
}

// The leader loses its state right after the freeze, so the backup depends on host 3.
func TestOnlyAFollowerWithTheSameStateContinuesAnExport(t *testing.T) {
	for name, tc := range map[string]struct {
		state     topology.HostState
		indexes   []uint64 // of the follower's pins; the last one repeats
		exported  uint64
		pins      int // of the leader
		completes bool
	}{
		"current":                {topology.HostUp, []uint64{7}, 7, 1, true},
		"of an older release":    {topology.HostUp, []uint64{7}, 0, 1, true},
		"catches up":             {topology.HostUp, []uint64{5, 6, 7}, 7, 1, true},
		"stays behind":           {topology.HostUp, []uint64{6}, 0, 1, false},
		"ahead once":             {topology.HostUp, []uint64{8, 7}, 7, 2, true},
		"stays ahead":            {topology.HostUp, []uint64{8}, 0, pinTries, false},
		"has pinned again since": {topology.HostUp, []uint64{7}, 8, 1, false},
		"down":                   {topology.HostDown, []uint64{7}, 7, 1, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, pins := newThreeHosts(t, 2), 0
			c.m.Hosts[0].State, c.m.Hosts[2].State = topology.HostDown, tc.state
			c.before = func(at holder, req wire.BackupRequest, reply *wire.BackupReply) error {
				switch {
				case at.shard == 0:
				case req.Step == wire.BackupPinFollower:
					reply.Index = tc.indexes[min(pins, len(tc.indexes)-1)]
					pins++
				case req.Step == wire.BackupExport && at.host == leaderHost:
					delete(c.pinned, at)
				case req.Step == wire.BackupExport:
					reply.Index = tc.exported
				}
				return nil
			}
			_, err := Create(t.Context(), c.cluster(), io.Discard)
			if tc.completes && err != nil || !tc.completes && !ashlar.Is(err, ashlar.Stale) || c.calls[wire.BackupPin] != 1+tc.pins {
				t.Errorf("%s: %v after %d pins", name, err, c.calls[wire.BackupPin]-1)
			}
			c.wantNothingLeft()
		})
	}
}

func TestTwoShardsPerHostAreExportedAtOnce(t *testing.T) {
	for shards, want := range map[int]time.Duration{6: time.Second, 7: 2 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			c, began := newThreeHosts(t, shards), time.Now()
			c.pageTime = time.Second
			c.mustCreate()
			if time.Since(began) != want {
				t.Errorf("%d shards take %v", shards, time.Since(began))
			}
		})
	}
}

// failingUpload fails one call, counted from 1.
type failingUpload struct {
	failing, calls int
	position       []byte
}

func (u *failingUpload) call() error {
	u.calls++
	if u.calls == u.failing {
		return errInjected
	}
	return nil
}

func (u *failingUpload) Write(p []byte) (int, error)                { return len(p), u.call() }
func (u *failingUpload) Position() []byte                           { return u.position }
func (u *failingUpload) Restart() error                             { return u.call() }
func (u *failingUpload) Mark(func() ([]byte, error)) (int64, error) { return 0, u.call() }
func (u *failingUpload) Flush() error                               { return u.call() }

func TestEveryFailureOfTheDestinationFailsTheBackup(t *testing.T) {
	for u := (&failingUpload{}); u.calls >= u.failing; {
		*u = failingUpload{failing: u.failing + 1}
		synctest.Test(t, func(t *testing.T) {
			c := newThreeHosts(t, 2)
			if _, _, err := ResumeUpload(t.Context(), c.cluster(), u); errors.Is(err, errInjected) != (u.calls >= u.failing) {
				t.Errorf("call %d of %d fails: %v", u.failing, u.calls, err)
			}
			c.wantNothingLeft()
		})
	}
}

// killedBackup leaves the files of a backup that has written only its beginning, and the pinned states.
func (c *threeHosts) killedBackup() (path string) {
	c.t.Helper()
	path = filepath.Join(c.t.TempDir(), "partial")
	var note []byte
	c.before = func(_ holder, req wire.BackupRequest, _ *wire.BackupReply) (err error) {
		if req.Step == wire.BackupRelease {
			return errInjected
		}
		note, _ = os.ReadFile(path + ".snapshot")
		return nil
	}
	_, err := c.resume(path, os.O_RDWR|os.O_CREATE)
	stream, errRead := os.ReadFile(path)
	d := newReader(bytes.NewReader(stream))
	if err := errors.Join(err, errRead, d.head(nil), os.Truncate(path, d.size), os.WriteFile(path+".snapshot", note, 0o600)); err != nil {
		c.t.Fatal(err)
	}
	c.fail(wire.BackupExport, 0)
	return path
}

func (c *threeHosts) resume(path string, flag int) (kept int64, err error) {
	c.t.Helper()
	f, err := os.OpenFile(path, flag, 0o600)
	if err != nil {
		c.t.Fatal(err)
	}
	defer f.Close()
	var out io.Writer = f
	if flag == os.O_RDONLY {
		out = io.Discard
	}
	_, kept, err = Resume(c.t.Context(), c.cluster(), f, out)
	return kept, err
}

func TestAContinuedBackupUsesAndReleasesAllHolders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThreeHosts(t, 2)
		path := c.killedBackup()
		c.pageTime = renewEvery + time.Second
		renewed := 0
		c.before = func(at holder, req wire.BackupRequest, _ *wire.BackupReply) error {
			if at == (holder{leaderHost, 0}) && req.Start != nil {
				renewed++
			}
			if at == (holder{leaderHost, 1}) && req.Start == nil { // after it has been found
				delete(c.pinned, at)
			}
			return nil
		}
		if kept, err := c.resume(path, os.O_RDWR); kept == 0 || err != nil || renewed < 2 {
			t.Errorf("%d bytes are kept, and a state is asked for %d times: %v", kept, renewed, err)
		}
		if _, err := os.Stat(path + ".snapshot"); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the second file is left: %v", err)
		}
		c.wantNothingLeft()
	})
}

func TestBackupStartsOverWithoutAUsableSnapshotFile(t *testing.T) {
	for _, edit := range [][2]string{{`"version":1`, `"version":2`}, {`"index":[7,7]`, `"index":[7]`}, {`"index":[7,7]`, `"index":[7,8]`}, {"}", ""}, {"}", `,"index":[],"holders":[]}`}} {
		synctest.Test(t, func(t *testing.T) {
			c := newThreeHosts(t, 2)
			path := c.killedBackup()
			note, err := os.ReadFile(path + ".snapshot")
			if err = errors.Join(err, os.WriteFile(path+".snapshot", []byte(strings.Replace(string(note), edit[0], edit[1], 1)), 0o600)); err != nil {
				t.Fatal(err)
			}
			if kept, err := c.resume(path, os.O_RDWR); kept > 0 || err != nil {
				t.Errorf("%q: %d bytes are kept: %v", edit, kept, err)
			}
		})
	}
}

func TestBackupFailsIfItsFilesCannotBeWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThreeHosts(t, 2)
		path := c.killedBackup()
		for _, what := range []string{"continued", "new"} {
			if _, err := c.resume(path, os.O_RDONLY); !strings.Contains(fmt.Sprint(err), "truncate") {
				t.Errorf("a %s backup in a file that cannot be cut: %v", what, err)
			}
			c.wantNothingLeft()
		}
		if err := os.MkdirAll(path+".snapshot/occupied", 0o700); err != nil {
			t.Fatal(err)
		}
		if _, err := c.resume(path, os.O_RDWR); err == nil {
			t.Error("the snapshot file cannot be written, and nobody is told")
		}
		c.wantNothingLeft()
	})
}

// A kill tears a frame. It does not leave an intact one that does not belong there.
func TestBackupStartsOverAfterAFrameThatDoesNotFit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThreeHosts(t, 2)
		path := c.killedBackup()
		stream, err := os.ReadFile(path)
		if err = errors.Join(err, os.WriteFile(path, append(stream, encodeFrame(frameEnd, numbered(0, 5))...), 0o600)); err != nil {
			t.Fatal(err)
		}
		if kept, err := c.resume(path, os.O_RDWR); kept > 0 || err != nil {
			t.Errorf("%d bytes are kept: %v", kept, err)
		}
	})
}

func TestAnUploadWithAnEmptyPositionIsRestarted(t *testing.T) {
	c := newThreeHosts(t, 2)
	u := &failingUpload{failing: 1, position: fmt.Appendf(nil, `{"version":%d,"cluster":"%v"}`, snapshotVersion, c.m.Cluster)}
	if _, _, err := ResumeUpload(t.Context(), c.cluster(), u); !errors.Is(err, errInjected) || len(c.calls) > 0 {
		t.Errorf("%v after %v", err, c.calls)
	}
}

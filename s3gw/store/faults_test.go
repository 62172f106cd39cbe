package store

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/race/racetest"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store/row"
)

// errInjected has a kind after which nothing was applied, and nothing is retried.
var errInjected = ashlar.E("test", "", ashlar.Denied, errors.New("injected fault"))

// faultText is how both kinds of fault appear in an error or in the log.
var faultText = regexp.MustCompile(`injected fault|row: decode|store: counter`)

// faultCase is an operation that meets each fault in turn: one call fails, or one row arrives damaged.
// The operation must return the fault, or log it if only cleaning up is left. A repetition must then
// leave the rows of an undisturbed run.
type faultCase struct {
	partitions int // 1 if zero
	given, run step
	// warm runs on the gateway of the operation, before it.
	warm step
	// want is the result without a fault. A repetition may also end with again.
	want, again error
	// optional calls may fail without a trace.
	optional func(call) bool
	// The operation does not decode rows of the opaque kinds, but only copies them or needs their versions.
	// Most need only the presence of markers.
	opaque         []byte
	decodesMarkers bool
}

func (c faultCase) decodes(key []byte) bool {
	last := key[len(key)-1]
	switch kind := key[0]; {
	case slices.Contains(c.opaque, kind):
		return false
	case kind == row.KindOpen, kind == row.KindClosed:
		return c.decodesMarkers
	case kind == row.KindCounter:
		return last != row.CountLimit
	case kind == row.KindMark:
		return last == row.MarkRules
	case kind == row.KindChange:
		return len(key) == row.SeriesBytes
	}
	return isCopyRow(key) || slices.Contains([]byte{
		row.KindBucket, row.KindObject, row.KindManifest, row.KindUpload, row.KindPart, row.KindDone, row.KindRelocation, row.KindRedo,
	}, key[0])
}

// mayIgnore reports whether a call may fail without a trace. That always holds for the validation of
// the cache, which scheduling can add to an operation: after its failure the rows themselves are read.
func (c faultCase) mayIgnore(at call) bool {
	validates := at.verb != "commit" && bytes.HasPrefix(at.key, row.LeaseKey("changes "))
	return validates || c.optional != nil && c.optional(at)
}

func sweepFaults(t *testing.T, cases map[string]faultCase) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScene(t, cmp.Or(c.partitions, 1), c.given)
				undisturbed := c.start(s)
				want(t, undisturbed.withoutLeaks(c.run), c.want)
				expected := undisturbed.settled()
				for _, damage := range []bool{false, true} {
					n := int64(1)
					for c.meetFault(c.start(s), n, damage, expected) {
						n += racetest.Scaled[int64](1, 7)
					}
					if n == 1 && !damage {
						t.Error("the operation makes no call")
					}
				}
			})
		})
	}
}

// withoutLeaks also requires that the operation closes its streams, and releases the timers of its deadlines.
func (s *scene) withoutLeaks(run step) error {
	var calls sync.Map
	s.calls.before = func(c call) error {
		calls.Store(&c, nil)
		return nil
	}
	err := run(s)
	s.background.Wait()
	s.calls.before = nil
	if n := s.calls.streams.Load(); n != 0 {
		s.t.Errorf("%d streams stay open", n)
	}
	for key := range calls.Range {
		c := key.(*call)
		if _, timed := c.ctx.Deadline(); timed && c.ctx.Err() == nil {
			s.t.Errorf("the context of %v outlives the operation", c)
		}
	}
	return err
}

func (c faultCase) start(s *scene) *scene {
	f := s.fork()
	if c.warm != nil {
		f.do(c.warm)
	}
	return f
}

// meetFault reports whether the operation has as many as n calls, or rows to decode.
func (c faultCase) meetFault(s *scene, n int64, damage bool, expected string) bool {
	var count atomic.Int64
	var hit atomic.Pointer[call]
	if damage {
		s.calls.onRow = func(r *meta.Row) {
			if c.decodes(r.Key) && count.Add(1) == n {
				hit.Store(&call{verb: "damaged row", key: r.Key})
				r.Value = append(r.Value, 0xff)
			}
		}
	} else {
		s.calls.before = func(at call) error {
			if count.Add(1) != n {
				return nil
			}
			hit.Store(&at)
			return errInjected
		}
	}
	err := c.run(s)
	s.background.Wait()
	s.calls.before, s.calls.onRow = nil, nil
	at := hit.Load()
	switch {
	case at == nil:
		return false
	case faultText.MatchString(fmt.Sprint(err)), errors.Is(err, c.want) && faultText.MatchString(s.log.String()):
		if err := c.run(s); !errors.Is(err, c.want) && (c.again == nil || !errors.Is(err, c.again)) {
			s.t.Errorf("the repetition after fault %d, %v: %v", n, at, err)
		}
	case !errors.Is(err, c.want) || !c.mayIgnore(*at):
		s.t.Fatalf("fault %d, %v, is not reported: the result is %v", n, at, err)
	}
	if got := s.settled(); got != expected {
		s.t.Fatalf("after fault %d, %v:\n%s\nwant:\n%s", n, at, got, expected)
	}
	return true
}

// threeVersions leaves the null version at the bottom, and a manifest above it.
var threeVersions = then(observe, putObject("null"), enableVersions, putManifest("older"), putObject("current"))

func TestFaultsOfObjectRequests(t *testing.T) {
	objects := []byte{row.KindObject}
	sweepFaults(t, map[string]faultCase{
		"put":             {given: then(observe, setRule(lifecycle.Rule{Days: 1})), run: putObject("new")},
		"put if absent":   {given: then(), run: putWith(PutRequest{Conditions: Conditions{IfNoneMatch: []string{"*"}}}, "new")},
		"put if present":  {given: putManifest("old"), run: putWith(PutRequest{Conditions: Conditions{IfMatch: []string{"*"}}}, "new")},
		"put a null":      {given: then(threeVersions, suspendVersions), run: putObject("new")},
		"put with a hold": {given: then(enableVersions, lockBucket), run: putWith(PutRequest{Lock: Lock{Hold: HoldOn}}, "new")},
		"put beyond a partition's share of the quota": {partitions: 2, given: then(putBeside, setQuota(Quota{Bytes: 10})), run: putObject("6bytes")},
		"put during a deletion": {
			partitions: 2, given: then(putBeside, stallDeletion), run: putObject("new"), decodesMarkers: true,
		},
		"put after a move":           {given: then(), warm: then(putObject("old"), elsewhere(moveAway)), run: putObject("new")},
		"head an older version":      {given: threeVersions, run: headVersion("older")},
		"head an unknown version":    {given: threeVersions, run: headVersion("unknown"), want: ErrNoSuchVersion, opaque: objects},
		"delete":                     {given: then(observe, setRule(lifecycle.Rule{Days: 1}), putObject("old")), run: deleteVersion("")},
		"delete nothing":             {given: then(), run: deleteVersion("")},
		"delete with a marker":       {given: threeVersions, run: deleteVersion("")},
		"delete the current version": {given: threeVersions, run: deleteVersion("current")},
		"delete a locked version":    {given: then(observe, enableVersions, lockBucket, putObject("old")), run: deleteVersion("old"), want: ErrLocked},
		"delete with a null marker":  {given: then(threeVersions, suspendVersions), run: deleteVersion("")},
		"delete an older version":    {given: threeVersions, run: deleteVersion("older")},
		"delete the null version":    {given: threeVersions, run: deleteVersion("null")},
		"delete an unknown version":  {given: threeVersions, run: deleteVersion("unknown"), opaque: objects},
		"hold an older version":      {given: then(threeVersions, lockBucket), run: holdVersion("older")},
	})
}

func TestFaultsOfUploads(t *testing.T) {
	forget := func(s *scene) error { return s.forget(s.ctx, s.bucket().Partition(0)) }
	listParts := func(s *scene) error {
		_, _, _, err := s.ListParts(s.ctx, "b", "k", s.uploadID, 0, 9)
		return err
	}
	listUploads := func(s *scene) error {
		_, _, _, err := s.ListUploads(s.ctx, "b", "", "", "", "", 9)
		return err
	}
	sweepFaults(t, map[string]faultCase{
		"begin":                   {given: then(putObject("old"), setRule(lifecycle.Rule{AbortDays: 1})), run: beginUpload},
		"begin under a new rule":  {given: then(), warm: then(putObject("old"), elsewhere(setRule(lifecycle.Rule{AbortDays: 1}))), run: beginUpload},
		"begin during a deletion": {partitions: 2, given: then(putBeside, stallDeletion), run: beginUpload},
		"replace a part":          {partitions: 2, given: then(uploadParts, setQuota(Quota{Bytes: 20})), run: uploadPart(1, "twelve bytes")},
		"complete":                {given: then(threeVersions, lockBucket, uploadParts), run: completeUpload},
		"complete again":          {given: then(uploadParts, completeUpload), run: completeUpload},
		"abort":                   {given: uploadParts, run: abortUpload, again: ErrNoSuchUpload},
		"forget":                  {given: then(uploadParts, abortWithoutSweep, waitDays(25)), run: forget},
		"list the parts":          {given: uploadParts, run: listParts},
		"list the uploads":        {given: uploadParts, run: listUploads},
		"list no uploads":         {given: then(), run: listUploads},
	})
}

func TestFaultsOfBucketChanges(t *testing.T) {
	deleteUnused := func(s *scene) error { return s.DeleteUnusedBucket(s.ctx, "b") }
	stalled, dropping := then(putBeside, stallDeletion), then(stallDeletion, enterState(row.Bucket_DROPPING))
	halfReopened := then(stalled, enterState(row.Bucket_REOPENING), func(s *scene) error {
		return s.catalog.ReopenPartition(s.ctx, s.bucket().PartitionOf("k"), s.bucket().Row.Generation)
	})
	sweepFaults(t, map[string]faultCase{
		"enable versioning":             {partitions: 2, given: then(), run: enableVersions},
		"suspend versioning":            {partitions: 2, given: enableVersions, run: suspendVersions},
		"lock":                          {partitions: 2, given: enableVersions, run: lockBucket},
		"set a quota":                   {partitions: 2, given: putObject("old"), run: setQuota(Quota{Objects: 9})},
		"remove the quota":              {partitions: 2, given: setQuota(Quota{Objects: 9}), run: setQuota(Quota{})},
		"change during a deletion":      {partitions: 2, given: stalled, run: setTagging, decodesMarkers: true},
		"change while it is reopened":   {partitions: 2, given: halfReopened, run: setTagging, decodesMarkers: true},
		"delete":                        {partitions: 2, given: uploadParts, run: deleteBucket, again: ErrNoSuchBucket, decodesMarkers: true},
		"delete unless it has uploads":  {partitions: 2, given: uploadParts, run: deleteUnused, want: ErrBucketNotEmpty, decodesMarkers: true},
		"continue a deletion":           {given: stallDeletion, run: deleteBucket, want: ErrNoSuchBucket, decodesMarkers: true},
		"continue to drop the rows":     {given: dropping, run: deleteBucket, want: ErrNoSuchBucket},
		"continue a deletion that ends": {partitions: 2, given: stalled, run: deleteBucket, want: ErrBucketNotEmpty, decodesMarkers: true},
	})
}

func TestFaultsOfLifecycleAndRewrites(t *testing.T) {
	due := func(r lifecycle.Rule, steps ...step) step {
		return then(setRule(r), expireDue, then(steps...), waitDays(2))
	}
	unplanned := []byte{row.KindUpload, row.KindMark} // a build passes over what it cannot decode, and does not return to it
	toWarm := lifecycle.Rule{Greater: new(uint64), Transitions: []lifecycle.Transition{{Class: "WARM", Days: 1}}}
	sweepFaults(t, map[string]faultCase{
		"an object expires":     {given: due(lifecycle.Rule{Days: 1}, observe, putManifest("old")), run: expireDue},
		"older versions expire": {given: due(lifecycle.Rule{NoncurrentDays: 1}, threeVersions), run: expireDue},
		"a lone marker expires": {given: due(lifecycle.Rule{LoneMarkers: true}, observe, enableVersions, deleteVersion("")), run: expireDue},
		"a marker follows its versions": {
			given: due(lifecycle.Rule{NoncurrentDays: 1, LoneMarkers: true}, enableVersions, putObject("old"), deleteVersion("")), run: expireDue,
		},
		"an upload is aborted": {given: due(lifecycle.Rule{AbortDays: 1}, beginUpload), run: expireDue},
		"an upload is due later": {
			given: then(setRule(lifecycle.Rule{AbortDays: 1}), beginUpload, setRule(lifecycle.Rule{AbortDays: 2})), run: expireDue, opaque: unplanned,
		},
		"a transition": {given: then(due(toWarm, putObject("old")), expireDue), run: runTasks(true)},
		"a rewrite":    {given: then(enableVersions, putManifest("older"), putObject("current"), widenCode), run: runTasks(false)},
		"an upload is planned": {
			given: then(beginUpload, setRule(lifecycle.Rule{AbortDays: 1})), run: expireDue, opaque: unplanned,
		},
	})
}

// crowded has every kind of row that a split copies.
var crowded = then(threeVersions, saveDerived, setRule(lifecycle.Rule{Days: 9, AbortDays: 9}), setQuota(Quota{Objects: 99}),
	beginUpload, abortUpload, uploadParts, putKey("z"))

// isPace reports whether a call is about the pace of writers, which is only advice.
func isPace(c call) bool {
	return len(c.key) > 0 && c.key[0] == row.KindRedo && bytes.HasSuffix(c.key, make([]byte, 8))
}

func TestFaultsOfSplits(t *testing.T) {
	copied := []byte{row.KindMark, row.KindManifest, row.KindUpload}
	purged := []byte{row.KindObject, row.KindUpload}
	writes := then(putManifest("late"), uploadPart(3, "late part"), saveDerived)
	sweepFaults(t, map[string]faultCase{
		"begin":   {given: crowded, run: moveTo(1)},
		"prepare": {given: then(crowded, moveTo(1)), run: reachPhase(row.Relocation_COPYING)},
		"copy": {
			given: then(crowded, moveTo(1), reachStage(row.Copy_ROWS), writes), run: reachPhase(row.Relocation_SWITCHING),
			optional: isPace, opaque: copied,
		},
		"begin to copy": {
			given: then(putObject("old"), moveTo(1), reachPhase(row.Relocation_COPYING), putKey("z")), run: reachPhase(row.Relocation_SWITCHING),
			optional: isPace, opaque: copied,
		},
		"switch": {
			given: then(crowded, moveTo(1), reachPhase(row.Relocation_SWITCHING), writes), run: reachPhase(row.Relocation_CLEANING), opaque: copied,
		},
		"clean":   {given: then(putObject("old"), moveTo(1), reachPhase(row.Relocation_CLEANING)), run: finishMove, opaque: purged},
		"cancel":  {given: then(putObject("old"), moveTo(1), reachStage(row.Copy_REPLAYING), putKey("z"), cancelMove), run: finishMove, opaque: purged},
		"abandon": {given: then(uploadParts, moveTo(1), reachStage(row.Copy_REPLAYING), deleteBucket), run: finishMove, opaque: purged},
	})
}

// loseArrival takes the target of a move back to a stage of its copy, when it has the rows and no counters.
func loseArrival(p *row.Copy) step {
	return then(moveAway, loseRows(row.KindCounter, row.KindOpen), func(s *scene) error {
		pt := s.bucket().PartitionOf("k")
		s.setCopy(s.t, pt, p)
		return s.db.Commit(s.ctx, pt.Shard, &meta.Txn{Deletes: [][]byte{pt.Guard(pt.GuardID)}})
	})
}

func TestFaultsOfRepairs(t *testing.T) {
	records := []byte{row.KindBucket}
	sweepFaults(t, map[string]faultCase{
		"marks": {partitions: 2, given: then(enableVersions, loseRows(row.KindOpen, row.KindMark)), run: repairBuckets, opaque: records, decodesMarkers: true},
		"rules": {given: then(setRule(lifecycle.Rule{Days: 1}), withdrawRules), run: repairBuckets, opaque: records},
		"guard": {given: then(putObject("old"), uploadParts, loseArrival(&row.Copy{})), run: repairBuckets, opaque: []byte{row.KindBucket, row.KindUpload}},
		"guard of a source": {
			given: then(putObject("old"), moveTo(1), reachPhase(row.Relocation_COPYING), loseRows(row.KindGuard)), run: repairBuckets, opaque: records,
		},
		"adopt a null version": {
			given: then(putObject("null"), enableVersions, diverge(suspendVersions, putObject("later null")), putObject("current")), run: adoptForeign,
			opaque: []byte{row.KindObject},
		},
	})
}

func TestFaultsOfReferences(t *testing.T) {
	given, uploads := then(beginUpload, abortUpload, threeVersions, uploadParts), []byte{row.KindUpload}
	moved := then(askRefers("part"), elsewhere(moveAway))
	owners := func(s *scene) error {
		_, err := s.refs.Owners(s.ctx, nil)
		return err
	}
	byName := func(s *scene) error {
		_, err := s.refs.ByName(s.ctx, "b")
		return err
	}
	name := func(id func(*scene) ashlar.BucketID) step {
		return func(s *scene) error {
			_, err := s.refs.Name(s.ctx, id(s))
			return err
		}
	}
	sweepFaults(t, map[string]faultCase{
		"refers":              {given: given, run: askRefers("part"), opaque: uploads},
		"refers after a move": {given: given, warm: moved, run: askRefers("part"), opaque: uploads},
		"refers when renamed": {given: then(uploadParts, renameBucket), run: askRefers("part"), opaque: uploads},
		"refers when both":    {given: uploadParts, warm: then(moved, renameBucket), run: askRefers("part"), opaque: uploads},
		"refers in no bucket": {given: then(uploadParts, deleteBucket), run: askRefers("part")},
		"owners":              {given: given, run: owners},
		"extents":             {given: given, run: walkExtents},
		"by name":             {given: then(), run: byName},
		"name":                {given: then(), run: name(func(s *scene) ashlar.BucketID { return s.bucket().ID })},
		"name of no bucket":   {given: then(), run: name(func(*scene) ashlar.BucketID { return ashlar.BucketID{1} })},
	})
}

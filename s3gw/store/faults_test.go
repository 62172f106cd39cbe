package store_test

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/race/racetest"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// faultCase is an operation that meets each fault in turn: one call fails, or one row arrives damaged.
// The operation must return the fault, or log it if only cleaning up is left. A repetition must then
// leave the rows of an undisturbed run.
type faultCase struct {
	partitions int // 1 if zero
	given, run Step
	// warm runs on the gateway of the operation, before it.
	warm Step
	// want is the result without a fault. A repetition may also end with again.
	want, again error
	// optional calls may fail without a trace.
	optional func(Call) bool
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
	return IsCopyRow(key) || slices.Contains([]byte{
		row.KindBucket, row.KindObject, row.KindManifest, row.KindUpload, row.KindPart, row.KindDone, row.KindRelocation, row.KindRedo,
	}, key[0])
}

// mayIgnore reports whether a call may fail without a trace. That always holds for the validation of
// the cache, which scheduling can add to an operation: after its failure the rows themselves are read.
func (c faultCase) mayIgnore(at Call) bool {
	validates := at.Verb != "commit" && bytes.HasPrefix(at.Key, row.LeaseKey("changes "))
	return validates || c.optional != nil && c.optional(at)
}

func sweepFaults(t *testing.T, cases map[string]faultCase) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := NewScene(t, cmp.Or(c.partitions, 1), c.given)
				undisturbed := c.start(s)
				Want(t, undisturbed.WithoutLeaks(c.run), c.want)
				expected := undisturbed.Settled()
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

func (c faultCase) start(s *Scene) *Scene {
	f := s.Fork()
	if c.warm != nil {
		f.Do(c.warm)
	}
	return f
}

// meetFault reports whether the operation has as many as n calls, or rows to decode.
func (c faultCase) meetFault(s *Scene, n int64, damage bool, expected string) bool {
	var count atomic.Int64
	var hit atomic.Pointer[Call]
	if damage {
		s.Calls.OnRow = func(r *meta.Row) {
			if c.decodes(r.Key) && count.Add(1) == n {
				hit.Store(&Call{Verb: "damaged row", Key: r.Key})
				r.Value = append(r.Value, 0xff)
			}
		}
	} else {
		s.Calls.Before = func(at Call) error {
			if count.Add(1) != n {
				return nil
			}
			hit.Store(&at)
			return ErrInjected
		}
	}
	err := c.run(s)
	s.Internals().Background.Wait()
	s.Calls.Before, s.Calls.OnRow = nil, nil
	at := hit.Load()
	switch {
	case at == nil:
		return false
	case FaultText.MatchString(fmt.Sprint(err)), errors.Is(err, c.want) && FaultText.MatchString(s.Log.String()):
		if err := c.run(s); !errors.Is(err, c.want) && (c.again == nil || !errors.Is(err, c.again)) {
			s.T.Errorf("the repetition after fault %d, %v: %v", n, at, err)
		}
	case !errors.Is(err, c.want) || !c.mayIgnore(*at):
		s.T.Fatalf("fault %d, %v, is not reported: the result is %v", n, at, err)
	}
	if got := s.Settled(); got != expected {
		s.T.Fatalf("after fault %d, %v:\n%s\nwant:\n%s", n, at, got, expected)
	}
	return true
}

func TestFaultsOfObjectRequests(t *testing.T) {
	objects := []byte{row.KindObject}
	sweepFaults(t, map[string]faultCase{
		"put":             {given: Then(Observe, SetRule(lifecycle.Rule{Days: 1})), run: PutObject("new")},
		"put if absent":   {given: Then(), run: PutWith(store.PutRequest{Conditions: store.Conditions{IfNoneMatch: []string{"*"}}}, "new")},
		"put if present":  {given: PutManifest("old"), run: PutWith(store.PutRequest{Conditions: store.Conditions{IfMatch: []string{"*"}}}, "new")},
		"put a null":      {given: Then(ThreeVersions, SuspendVersions), run: PutObject("new")},
		"put with a hold": {given: Then(EnableVersions, LockBucket), run: PutWith(store.PutRequest{Lock: store.Lock{Hold: store.HoldOn}}, "new")},
		"put beyond a partition's share of the quota": {partitions: 2, given: Then(PutBeside, SetQuota(store.Quota{Bytes: 10})), run: PutObject("6bytes")},
		"put during a deletion": {
			partitions: 2, given: Then(PutBeside, StallDeletion), run: PutObject("new"), decodesMarkers: true,
		},
		"put after a move":           {given: Then(), warm: Then(PutObject("old"), Elsewhere(MoveAway)), run: PutObject("new")},
		"head an older version":      {given: ThreeVersions, run: HeadVersion("older")},
		"head an unknown version":    {given: ThreeVersions, run: HeadVersion("unknown"), want: store.ErrNoSuchVersion, opaque: objects},
		"delete":                     {given: Then(Observe, SetRule(lifecycle.Rule{Days: 1}), PutObject("old")), run: DeleteVersion("")},
		"delete nothing":             {given: Then(), run: DeleteVersion("")},
		"delete with a marker":       {given: ThreeVersions, run: DeleteVersion("")},
		"delete the current version": {given: ThreeVersions, run: DeleteVersion("current")},
		"delete a locked version":    {given: Then(Observe, EnableVersions, LockBucket, PutObject("old")), run: DeleteVersion("old"), want: store.ErrLocked},
		"delete with a null marker":  {given: Then(ThreeVersions, SuspendVersions), run: DeleteVersion("")},
		"delete an older version":    {given: ThreeVersions, run: DeleteVersion("older")},
		"delete the null version":    {given: ThreeVersions, run: DeleteVersion("null")},
		"delete an unknown version":  {given: ThreeVersions, run: DeleteVersion("unknown"), opaque: objects},
		"hold an older version":      {given: Then(ThreeVersions, LockBucket), run: HoldVersion("older")},
	})
}

func TestFaultsOfUploads(t *testing.T) {
	forget := func(s *Scene) error { return s.ForgetUploads(s.Ctx, s.Bucket().Partition(0)) }
	listParts := func(s *Scene) error {
		_, _, _, err := s.ListParts(s.Ctx, "b", "k", s.UploadID, 0, 9)
		return err
	}
	listUploads := func(s *Scene) error {
		_, _, _, err := s.ListUploads(s.Ctx, "b", "", "", "", "", 9)
		return err
	}
	sweepFaults(t, map[string]faultCase{
		"begin":                   {given: Then(PutObject("old"), SetRule(lifecycle.Rule{AbortDays: 1})), run: BeginUpload},
		"begin under a new rule":  {given: Then(), warm: Then(PutObject("old"), Elsewhere(SetRule(lifecycle.Rule{AbortDays: 1}))), run: BeginUpload},
		"begin during a deletion": {partitions: 2, given: Then(PutBeside, StallDeletion), run: BeginUpload},
		"replace a part":          {partitions: 2, given: Then(UploadParts, SetQuota(store.Quota{Bytes: 20})), run: UploadPart(1, "twelve bytes")},
		"complete":                {given: Then(ThreeVersions, LockBucket, UploadParts), run: CompleteUpload},
		"complete again":          {given: Then(UploadParts, CompleteUpload), run: CompleteUpload},
		"abort":                   {given: UploadParts, run: AbortUpload, again: store.ErrNoSuchUpload},
		"forget":                  {given: Then(UploadParts, AbortWithoutSweep, WaitDays(25)), run: forget},
		"list the parts":          {given: UploadParts, run: listParts},
		"list the uploads":        {given: UploadParts, run: listUploads},
		"list no uploads":         {given: Then(), run: listUploads},
	})
}

func TestFaultsOfBucketChanges(t *testing.T) {
	deleteUnused := func(s *Scene) error { return s.DeleteUnusedBucket(s.Ctx, "b") }
	stalled, dropping := Then(PutBeside, StallDeletion), Then(StallDeletion, EnterState(row.Bucket_DROPPING))
	halfReopened := Then(stalled, EnterState(row.Bucket_REOPENING), func(s *Scene) error {
		return s.Internals().Catalog.ReopenPartition(s.Ctx, s.Bucket().PartitionOf("k"), s.Bucket().Row.Generation)
	})
	sweepFaults(t, map[string]faultCase{
		"enable versioning":             {partitions: 2, given: Then(), run: EnableVersions},
		"suspend versioning":            {partitions: 2, given: EnableVersions, run: SuspendVersions},
		"lock":                          {partitions: 2, given: EnableVersions, run: LockBucket},
		"set a quota":                   {partitions: 2, given: PutObject("old"), run: SetQuota(store.Quota{Objects: 9})},
		"remove the quota":              {partitions: 2, given: SetQuota(store.Quota{Objects: 9}), run: SetQuota(store.Quota{})},
		"change during a deletion":      {partitions: 2, given: stalled, run: SetTagging, decodesMarkers: true},
		"change while it is reopened":   {partitions: 2, given: halfReopened, run: SetTagging, decodesMarkers: true},
		"delete":                        {partitions: 2, given: UploadParts, run: DeleteBucket, again: store.ErrNoSuchBucket, decodesMarkers: true},
		"delete unless it has uploads":  {partitions: 2, given: UploadParts, run: deleteUnused, want: store.ErrBucketNotEmpty, decodesMarkers: true},
		"continue a deletion":           {given: StallDeletion, run: DeleteBucket, want: store.ErrNoSuchBucket, decodesMarkers: true},
		"continue to drop the rows":     {given: dropping, run: DeleteBucket, want: store.ErrNoSuchBucket},
		"continue a deletion that ends": {partitions: 2, given: stalled, run: DeleteBucket, want: store.ErrBucketNotEmpty, decodesMarkers: true},
	})
}

func TestFaultsOfLifecycleAndRewrites(t *testing.T) {
	due := func(r lifecycle.Rule, steps ...Step) Step {
		return Then(SetRule(r), ExpireDue, Then(steps...), WaitDays(2))
	}
	unplanned := []byte{row.KindUpload, row.KindMark} // a build passes over what it cannot decode, and does not return to it
	toWarm := lifecycle.Rule{Greater: new(uint64), Transitions: []lifecycle.Transition{{Class: "WARM", Days: 1}}}
	sweepFaults(t, map[string]faultCase{
		"an object expires":     {given: due(lifecycle.Rule{Days: 1}, Observe, PutManifest("old")), run: ExpireDue},
		"older versions expire": {given: due(lifecycle.Rule{NoncurrentDays: 1}, ThreeVersions), run: ExpireDue},
		"a lone marker expires": {given: due(lifecycle.Rule{LoneMarkers: true}, Observe, EnableVersions, DeleteVersion("")), run: ExpireDue},
		"a marker follows its versions": {
			given: due(lifecycle.Rule{NoncurrentDays: 1, LoneMarkers: true}, EnableVersions, PutObject("old"), DeleteVersion("")), run: ExpireDue,
		},
		"an upload is aborted": {given: due(lifecycle.Rule{AbortDays: 1}, BeginUpload), run: ExpireDue},
		"an upload is due later": {
			given: Then(SetRule(lifecycle.Rule{AbortDays: 1}), BeginUpload, SetRule(lifecycle.Rule{AbortDays: 2})), run: ExpireDue, opaque: unplanned,
		},
		"a transition": {given: Then(due(toWarm, PutObject("old")), ExpireDue), run: RunTasks(true)},
		"a rewrite":    {given: Then(EnableVersions, PutManifest("older"), PutObject("current"), WidenCode), run: RunTasks(false)},
		"an upload is planned": {
			given: Then(BeginUpload, SetRule(lifecycle.Rule{AbortDays: 1})), run: ExpireDue, opaque: unplanned,
		},
	})
}

// isPace reports whether a call is about the pace of writers, which is only advice.
func isPace(c Call) bool {
	return len(c.Key) > 0 && c.Key[0] == row.KindRedo && bytes.HasSuffix(c.Key, make([]byte, 8))
}

func TestFaultsOfSplits(t *testing.T) {
	copied := []byte{row.KindMark, row.KindManifest, row.KindUpload}
	purged := []byte{row.KindObject, row.KindUpload}
	writes := Then(PutManifest("late"), UploadPart(3, "late part"), SaveDerived)
	sweepFaults(t, map[string]faultCase{
		"begin":   {given: Crowded, run: MoveTo(1)},
		"prepare": {given: Then(Crowded, MoveTo(1)), run: ReachPhase(row.Relocation_COPYING)},
		"copy": {
			given: Then(Crowded, MoveTo(1), ReachStage(row.Copy_ROWS), writes), run: ReachPhase(row.Relocation_SWITCHING),
			optional: isPace, opaque: copied,
		},
		"begin to copy": {
			given: Then(PutObject("old"), MoveTo(1), ReachPhase(row.Relocation_COPYING), PutKey("z")), run: ReachPhase(row.Relocation_SWITCHING),
			optional: isPace, opaque: copied,
		},
		"switch": {
			given: Then(Crowded, MoveTo(1), ReachPhase(row.Relocation_SWITCHING), writes), run: ReachPhase(row.Relocation_CLEANING), opaque: copied,
		},
		"clean":   {given: Then(PutObject("old"), MoveTo(1), ReachPhase(row.Relocation_CLEANING)), run: FinishMove, opaque: purged},
		"cancel":  {given: Then(PutObject("old"), MoveTo(1), ReachStage(row.Copy_REPLAYING), PutKey("z"), CancelMove), run: FinishMove, opaque: purged},
		"abandon": {given: Then(UploadParts, MoveTo(1), ReachStage(row.Copy_REPLAYING), DeleteBucket), run: FinishMove, opaque: purged},
	})
}

func TestFaultsOfRepairs(t *testing.T) {
	records := []byte{row.KindBucket}
	sweepFaults(t, map[string]faultCase{
		"marks": {partitions: 2, given: Then(EnableVersions, LoseRows(row.KindOpen, row.KindMark)), run: RepairBuckets, opaque: records, decodesMarkers: true},
		"rules": {given: Then(SetRule(lifecycle.Rule{Days: 1}), WithdrawRules), run: RepairBuckets, opaque: records},
		"guard": {given: Then(PutObject("old"), UploadParts, LoseArrival(&row.Copy{})), run: RepairBuckets, opaque: []byte{row.KindBucket, row.KindUpload}},
		"guard of a source": {
			given: Then(PutObject("old"), MoveTo(1), ReachPhase(row.Relocation_COPYING), LoseRows(row.KindGuard)), run: RepairBuckets, opaque: records,
		},
		"adopt a null version": {
			given: Then(PutObject("null"), EnableVersions, Diverge(SuspendVersions, PutObject("later null")), PutObject("current")), run: AdoptForeign,
			opaque: []byte{row.KindObject},
		},
	})
}

func TestFaultsOfReferences(t *testing.T) {
	given, uploads := Then(BeginUpload, AbortUpload, ThreeVersions, UploadParts), []byte{row.KindUpload}
	moved := Then(AskRefers("part"), Elsewhere(MoveAway))
	owners := func(s *Scene) error {
		_, err := s.Refs.Owners(s.Ctx, nil)
		return err
	}
	byName := func(s *Scene) error {
		_, err := s.Refs.ByName(s.Ctx, "b")
		return err
	}
	name := func(id func(*Scene) ashlar.BucketID) Step {
		return func(s *Scene) error {
			_, err := s.Refs.Name(s.Ctx, id(s))
			return err
		}
	}
	sweepFaults(t, map[string]faultCase{
		"refers":              {given: given, run: AskRefers("part"), opaque: uploads},
		"refers after a move": {given: given, warm: moved, run: AskRefers("part"), opaque: uploads},
		"refers when renamed": {given: Then(UploadParts, RenameBucket), run: AskRefers("part"), opaque: uploads},
		"refers when both":    {given: UploadParts, warm: Then(moved, RenameBucket), run: AskRefers("part"), opaque: uploads},
		"refers in no bucket": {given: Then(UploadParts, DeleteBucket), run: AskRefers("part")},
		"owners":              {given: given, run: owners},
		"extents":             {given: given, run: WalkExtents},
		"by name":             {given: Then(), run: byName},
		"name":                {given: Then(), run: name(func(s *Scene) ashlar.BucketID { return s.Bucket().ID })},
		"name of no bucket":   {given: Then(), run: name(func(*Scene) ashlar.BucketID { return ashlar.BucketID{1} })},
	})
}

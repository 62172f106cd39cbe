package importer

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
)

func TestOneUndoCoversAnInterruptedRunAndItsRepetition(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	t.Parallel()
	for n := int64(1); ; n += racetest.Scaled[int64](3, 11) {
		from, to := storeWith(t, "old", false, "removed", "replaced", "stays"), gateway(t, "aws")
		from.do("PUT", "gone", "")
		from.versioning("gone", "Enabled")
		from.put("gone/a", "first")
		from.put("gone/a", "second")
		wantRun(t, from, to, Options{})
		want := slices.Concat(to.describe("data"), to.describe("gone"))
		from.deleteBucket("gone")
		from.do("DELETE", "data/removed", "")
		from.put("data/replaced", "new")
		ctx, breaking := interrupted(t, to, n)
		if _, _, _, err := runStrictly(ctx, from, breaking, acceptAll(t, from, to, Options{Final: true})); err == nil {
			return
		}
		im, _ := mustRun(t, from, to, acceptAll(t, from, to, Options{Final: true}))
		if later, _ := mustRun(t, from, to, Options{Final: true}); later.UndoID() != "" {
			t.Errorf("after %d changes: a later run names %s", n, later.UndoID())
		}
		id := []string{im.UndoID(), LastRun}[n%2]
		_, predicted, err := runUndo(t.Context(), readOnly(to), Options{DryRun: true}, id)
		must(t, err)
		if strings.Contains(fmt.Sprint(predicted), Failed) {
			t.Errorf("after %d changes: %q", n, predicted)
		}
		wantUndo(t, to, Options{}, id, predicted...)
		if has := slices.Concat(to.describe("data"), to.describe("gone")); !slices.Equal(has, want) {
			t.Fatalf("after %d changes: %q, want %q", n, has, want)
		}
	}
}

func TestARunRepeatsOnlyItsUsersRunOfTheSameScope(t *testing.T) {
	t.Parallel()
	from, to := storeWith(t, "old", false, "removed", "stays"), gateway(t, "aws")
	wantRun(t, from, to, Options{})
	from.do("DELETE", "data/removed", "")
	mover := to.user("mover", `{"Effect":"Allow","Action":["s3:*","s3:ReplicateObject"],"Resource":["arn:aws:s3:::*"]}`)
	first := New(Options{Source: from.Client, Destination: mover.Client, Parallel: 1, Final: true}, func(Notice) {})
	defer first.to.HTTP.CloseIdleConnections()
	first.plan = first.newPlan()
	must(t, first.keepIdentity(t.Context(), "nothing", nil)) // and there it is interrupted
	for _, c := range []struct {
		to      site
		opt     Options
		repeats bool
	}{{mover, onlyData, false}, {mover, Options{}, false}, {to, Options{Final: true}, false}, {mover, Options{Final: true}, true}} {
		if im, _ := mustRun(t, from, c.to, c.opt); strings.Contains(im.UndoID(), first.UndoID()) != c.repeats {
			t.Errorf("%s with %+v names %q", c.to.AccessKey, c.opt, im.UndoID())
		}
	}
}

func TestAnUndoOfSeveralRunsOpensNoRestoredVersion(t *testing.T) {
	integrationtest.Slow(t, "waits for seconds")
	from, to := pairOfGateways(t)
	from.do("PUT", "data", "")
	for _, key := range []string{"secret", "second", "stays"} {
		from.put("data/"+key, "x")
	}
	wantRun(t, from, to, Options{})
	from.do("DELETE", "data/secret", "")
	from.publish(forAll("Allow", "s3:GetObject", ""))
	first, _ := mustRun(t, from, to, Options{Final: true})
	from.do("DELETE", "data/second", "")
	from.publish(forAll("Allow", "s3:GetObject", "stays"))
	second, _ := mustRun(t, from, to, Options{Final: true})
	_, notices, err := runUndo(t.Context(), to, Options{}, first.UndoID()+","+second.UndoID())
	must(t, err)
	if to.isPublic("data/secret") {
		t.Errorf("the secret is public after %q", notices)
	}
	to.wantObjects(map[string]string{"data/secret": "x", "data/second": "x"})
}

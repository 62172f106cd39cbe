package keyring

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/health"
	"ashlar/s3gw/store"
)

func TestARosterThatCannotBeReadIsNotReplaced(t *testing.T) {
	for value, kind := range map[string]ashlar.Kind{`{"format":1,"accepted":7}`: ashlar.Corrupt, `{"format":2}`: ashlar.Invalid} {
		rows := metatest.NewModel()
		noError(t, rows.Commit(t.Context(), 0, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{{Key: rosterKey, Value: []byte(value)}}}))
		_, err := UpdateRoster(t.Context(), rows, func(r *Roster) error { r.Format = rosterFormat; return nil })
		if stored, _ := rows.Get(t.Context(), 0, rosterKey); !ashlar.Is(err, kind) || string(stored.Value) != value {
			t.Errorf("%s became %s: %v", value, stored.Value, err)
		}
	}
}

func TestAnUpdateOfTheRosterKeepsThoseOfItsRivals(t *testing.T) {
	for _, rivals := range []int{0, 1, attemptsMax - 1, attemptsMax} {
		rows, ran := metatest.NewModel(), 0
		_, err := UpdateRoster(t.Context(), rows, func(r *Roster) (err error) {
			r.Format = rosterFormat
			r.Accept(Key{Name: "own"})
			if ran < rivals {
				ran++
				_, err = UpdateRoster(t.Context(), rows, func(r *Roster) error {
					r.Format = rosterFormat
					r.Accept(Key{Name: fmt.Sprint(ran)})
					return nil
				})
			}
			return err
		})
		r, failed := ReadRoster(t.Context(), rows)
		noError(t, failed)
		if busy := rivals == attemptsMax; ashlar.Is(err, ashlar.Busy) != busy || (r.Find(Key{Name: "own"}) == nil) != busy || len(r.Accepted) != min(rivals+1, attemptsMax) {
			t.Errorf("%d rivals: %d keys, %v", rivals, len(r.Accepted), err)
		}
	}
}

// A scan counts a row for the key that Resolve names, and a read opens it with the one that the ring selects.
func TestTheRosterAndTheRingAgreeOnTheKeyOfARow(t *testing.T) {
	const arn = "arn:aws:kms:us-east-1:111122223333:key/"
	text := ""
	for _, line := range []string{"sse-s3 a", "sse-s3 b", "kms a", "kms c", "kms " + arn + "c", "kms aws/s3/b"} {
		text += line + " " + key() + "\n"
	}
	ring, err := Parse([]byte(text))
	noError(t, err)
	r := &Roster{Keyrings: map[string][]Key{"digest": ring.keys}}
	for mode, ids := range map[store.EncryptionMode][]string{
		store.SSES3:  {"a", "b"},
		store.SSEKMS: {"a", "c", arn + "a", arn + "c", "aws/s3/a", "aws/s3/b", arn + "aws/s3/a", arn + "aws/s3/b"},
	} {
		for _, id := range ids {
			if got, want := r.Resolve(mode, id), ring.Selected(mode, id); !got.sameName(want) {
				t.Errorf("%v %s: %v, want %v", mode, id, got, want)
			}
		}
	}
}

func TestANewKeyWaitsForEveryGateway(t *testing.T) {
	self, other := health.Gateway{Name: "self", ReportsKeys: true}, health.Gateway{Name: "other", ReportsKeys: true}
	listing := func(gateways ...health.Gateway) health.Status { return health.Status{Gateways: gateways} }
	twins := listing(self, self)
	twins.Codes = []health.Code{{Code: health.KeyringsDiffer}}
	confirmed := listing(self) // the entries decide, if each gateway has its own
	confirmed.Codes = twins.Codes
	for name, c := range map[string]struct {
		status  health.Status
		err     error
		entered bool // the other gateway has an entry, without the key
		waiting string
	}{
		"alone":                      {status: listing(self)},
		"twins with one keyring":     {status: listing(self, self)},
		"twins with two":             {status: twins, waiting: "self has not confirmed"},
		"the status lags behind":     {status: confirmed},
		"no entry":                   {status: listing(self, other), waiting: "other has not confirmed"},
		"an offline one lacks it":    {status: listing(self), entered: true, waiting: "other does not have"},
		"without its keyring":        {status: listing(self, health.Gateway{Name: "other"}), waiting: "other has not confirmed"},
		"no status":                  {status: listing(self), err: errInjected, waiting: "does not respond"},
		"an old status":              {status: health.Status{Gateways: []health.Gateway{self}, AsOf: "noon"}, waiting: "does not respond"},
		"a status that lacks itself": {waiting: "does not list gateway self"},
	} {
		synctest.Test(t, func(t *testing.T) {
			j := newJoined(t)
			j.Status = func(context.Context) (health.Status, error) { return c.status, c.err }
			j.needed = nil
			j.change(func(r *Roster) {
				r.Accepted = slices.DeleteFunc(r.Accepted, func(a Accepted) bool { return a.Key == j.named })
				if c.entered {
					enterOther(r, j.current, j.fallback)
				}
			})
			for began := time.Now(); time.Since(began) <= confirmAfter; time.Sleep(time.Second) {
				noError(t, j.round(t.Context(), j.Maps()))
				accepted, waiting := j.stored().Find(j.named) != nil, j.Report().Waiting
				if accepted != (c.waiting == "" && time.Since(began) == confirmAfter) || !strings.Contains(waiting, c.waiting) || c.waiting == "" && waiting != "" {
					t.Errorf("%s, after %v: accepted is %t, %q", name, time.Since(began), accepted, waiting)
				}
			}
		})
	}
}

func TestAGatewayOfVersion2IsRememberedUntilItIsUpgraded(t *testing.T) {
	r := &Roster{Gateways: []Gateway{{Name: "a"}, {Name: "b"}, {Name: "a", Keyring: "keys"}}}
	dropOlder(r)
	if len(r.Gateways) != 2 || r.Gateways[0].Name != "b" || r.Gateways[1].Keyring == "" {
		t.Errorf("%+v", r.Gateways)
	}
}

// A scan calls no key unused that an entry names.
func TestAnEntryNamesTheKeyThatItsGatewayMaySealWith(t *testing.T) {
	j, past := newJoined(t), time.Unix(1e9, 0)
	for name, c := range map[string]struct {
		accepted []Accepted
		want     Key
	}{
		"not accepted yet": {nil, j.current},
		"unused":           {[]Accepted{{Key: j.current, Unused: past}}, j.current},
		"replaced":         {[]Accepted{{Key: j.current, Unused: past, Replaced: true}}, Key{}},
		"abandoned":        {[]Accepted{{Key: j.current, Unused: past, Abandoned: true}}, Key{}},
	} {
		r := &Roster{Accepted: c.accepted, Keyrings: map[string][]Key{}}
		j.enter(r, j.mu.file, time.Now())
		if a := r.Find(j.current); r.Gateways[0].Current != c.want || a != nil && a.needed() != (c.want == j.current) {
			t.Errorf("%s: the entry names %v; %+v", name, r.Gateways[0].Current, a)
		}
	}
}

func TestEachCallForTheRosterHasADeadlineAndLeavesNoTimer(t *testing.T) {
	rows := &faultyRows{Store: metatest.NewModel()}
	_, err := UpdateRoster(t.Context(), rows, func(r *Roster) error { r.Format = rosterFormat; return nil })
	if err != nil || len(rows.contexts) != 2 {
		t.Fatalf("%d calls: %v", len(rows.contexts), err)
	}
	for i, ctx := range rows.contexts {
		if _, bounded := ctx.Deadline(); !bounded || ctx.Err() == nil {
			t.Errorf("call %d: %v", i+1, ctx)
		}
	}
}

func TestAGatewayThatCannotWriteStillComparesItsKeys(t *testing.T) {
	j := newJoined(t)
	j.change(func(r *Roster) { r.Gateways = nil })
	j.rows.calls, j.rows.failing = 0, 2
	j.rows.beforeCommit = func() { j.change(func(r *Roster) { r.Accept(Key{Kind: KindKMS, Name: "foreign"}) }) }
	if err := j.round(t.Context(), j.Maps()); err == nil || !j.Mismatched() {
		t.Errorf("%v; %+v", err, j.Report())
	}
}

func TestTheRosterForgetsOnlyWhatNothingCanNeed(t *testing.T) {
	past := time.Unix(1e9, 0)
	r, err := UpdateRoster(t.Context(), metatest.NewModel(), func(r *Roster) error {
		r.Accepted = []Accepted{{Key: Key{Name: "needed"}}, {Key: Key{Name: "removed"}, Unused: past},
			{Key: Key{Name: "listed"}, Unused: past}, {Key: Key{Name: "replaced"}, Unused: past, Replaced: true}}
		r.Keyrings["gone"], r.VaultKeys = []Key{{Name: "removed"}}, []VaultKey{{Name: "abandoned"}}
		enterOther(r, Key{Name: "listed"})
		r.Abandon("abandoned", nil)
		return nil
	})
	noError(t, err)
	var kept []string
	for _, a := range r.Accepted {
		kept = append(kept, a.Name)
	}
	if !slices.Equal(kept, []string{"needed", "listed", "replaced", "abandoned"}) || len(r.Keyrings) != 1 || len(r.VaultKeys) != 0 {
		t.Errorf("%+v", r)
	}
}

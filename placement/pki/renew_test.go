package pki

import (
	"testing"
	"time"

	"ashlar/placement/wire"
)

func TestGraceCountsOnlyDaysThatTheMemberRan(t *testing.T) {
	dir, now := t.TempDir(), time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	run := func(days int) {
		for range days {
			now = now.AddDate(0, 0, 1)
			if err := NoteRunning(dir, now, now); err != nil {
				t.Fatal(err)
			}
		}
	}
	run(40)
	expiry := now.AddDate(0, 0, 5)
	now = now.AddDate(2, 0, 0)
	for _, step := range []struct {
		days      int
		renewable bool
	}{{1, true}, {GraceDays - 2, true}, {1, false}} {
		run(step.days)
		if since, err := RenewableSince(dir, now); err != nil || expiry.Before(since) == step.renewable {
			t.Errorf("on %v: renewable since %v, expired %v: %v", now, since, expiry, err)
		}
	}
}

func TestMemberRenewsItsOwnInvalidCertificate(t *testing.T) {
	now := time.Now()
	a, err := NewAuthority("test", now.AddDate(-2, 0, 0))
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		issued, clock time.Time
		renewed       bool
	}{
		"valid":               {now, now, false},
		"expired":             {now.AddDate(-1, 0, 0), now, true},
		"from the future":     {now.AddDate(1, 0, 0), now, true},
		"the clock was reset": {now, time.Unix(0, 0), false},
	} {
		dir := t.TempDir()
		files, err := a.Issue(wire.RolePlacement, "p1", c.issued, Life)
		if err == nil {
			err = files.Save(dir, false)
		}
		if err != nil {
			t.Fatal(err)
		}
		if renewed, err := ReviveMember(dir, c.clock); err != nil || renewed != c.renewed {
			t.Errorf("%s: renewed %v: %v", name, renewed, err)
		}
		if _, err := wire.OpenIdentity(dir, "", wire.RolePlacement, nil); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

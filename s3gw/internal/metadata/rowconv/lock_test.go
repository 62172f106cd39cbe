package rowconv

import (
	"testing"
	"time"
)

func TestAJoinedLockProtectsWheneverOneOfBothDid(t *testing.T) {
	now := time.Unix(1e9, 0)
	locks := []Lock{{}, {Hold: HoldOn}}
	for _, days := range []int{-1, 1, 2} {
		locks = append(locks, Lock{Mode: Governance, Until: now.AddDate(0, 0, days)}, Lock{Mode: Compliance, Until: now.AddDate(0, 0, days)})
	}
	complies := func(l Lock) bool { return l.Mode == Compliance && l.Until.After(now) }
	for _, a := range locks {
		for _, b := range locks {
			got := JoinLocks(a, b, now)
			held := a.Hold == HoldOn || b.Hold == HoldOn
			if got.Until.Before(a.Until) || got.Until.Before(b.Until) || (got.Hold == HoldOn) != held ||
				complies(got) != (complies(a) || complies(b)) || (got.Mode == "") != got.Until.IsZero() {
				t.Errorf("%+v and %+v give %+v", a, b, got)
			}
		}
	}
}

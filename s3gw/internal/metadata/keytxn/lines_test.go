package keytxn

import (
	"testing"
	"testing/synctest"
)

func TestALineIsForOneKeyAndLeavesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ls lines
		ctx := t.Context()
		first, _ := ls.join(ctx, "a")
		other, err := ls.join(ctx, "b")
		if err != nil {
			t.Fatalf("another key: %v", err)
		}
		if _, err := ls.join(ctx, "a"); err == nil {
			t.Error("two writers have the turn")
		}
		first()
		other()
		if len(ls.all) != 0 {
			t.Errorf("%d lines are left", len(ls.all))
		}
	})
}

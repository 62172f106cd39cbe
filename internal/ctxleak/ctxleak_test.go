package ctxleak

import (
	"context"
	"testing"
	"time"
)

func TestAChildIsLeftUntilItIsCancelled(t *testing.T) {
	p := New()
	_, first := context.WithCancel(p)
	_, second := context.WithTimeout(p, time.Hour)
	for i, cancel := range []func(){func() {}, first, first, second} {
		cancel()
		if p.Left() != []int{2, 1, 1, 0}[i] {
			t.Errorf("%d are left after step %d", p.Left(), i)
		}
	}
}

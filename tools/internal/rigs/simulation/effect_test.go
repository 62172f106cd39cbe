//go:build integration

package simulation

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"ashlar/daemon/meta/trash"
	"ashlar/placement/health"
	"ashlar/tools/internal/recovery"
)

func TestARestoreNamesItsLossesAndCanBeDeclined(t *testing.T) {
	runHistories(t, threeHosts, func(h *histories) {
		stream := h.createBackup()
		open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(stream)), nil }
		var out strings.Builder
		check := func(when string, got, want recovery.Effect) {
			named := func(kind, key string) bool {
				return strings.Contains(out.String(), kind+"  bucket "+bucket+`, key "`+key)
			}
			if got != want || named("unreadable", "before0") != (want.Unreadable > 0) || named("hidden    ", "later1") != (want.Hidden > 0) {
				t.Errorf("%s: %+v, want %+v:\n%s", when, got, want, &out)
			}
			out.Reset()
		}
		preview := func(when string, want recovery.Effect) {
			got, err := (&recovery.Run{Place: h.operator, Hosts: h.operatorsHosts, Out: &out, UnlockBackup: unlockBackup}).PreviewRestore(h.ctx, open)
			must(err)
			check(when, got, want)
		}
		preview("at first", recovery.Effect{})
		h.write("before", 1)
		h.write("later", 2)
		preview("while the trash has the earlier content", recovery.Effect{Hidden: 3})
		must(trash.EndGrace(h.ctx, h.rows, 0, time.Now()))
		h.wait(time.Minute + health.JournalLagMax)
		want := recovery.Effect{Unreadable: 1, Hidden: 3}
		preview("after it is freed", want)

		h.eraseQuorum()
		h.elect()
		h.startOperator()
		time.Sleep(time.Second)
		declined := errors.New("declined")
		run := &recovery.Run{Place: h.operator, Hosts: h.operatorsHosts, Out: &out, UnlockBackup: unlockBackup}
		run.StartHosts = func() error {
			for _, one := range h.hosts {
				h.start(one)
			}
			return nil
		}
		run.ApproveRestore = func(got recovery.Effect) error {
			check("during the restore", got, want)
			return declined
		}
		if _, err := run.RestoreBackup(h.ctx, open); !errors.Is(err, declined) || h.operator.Map().Formed() {
			t.Errorf("the declined restore lets the cluster serve: %v", err)
		}
		h.wait(time.Minute)
		h.recoverFromDisks()
		h.requireAll()
	})
}

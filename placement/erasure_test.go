package placement

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar/placement/health"
)

func TestAFailedErasureIsInTheStatus(t *testing.T) {
	t.Parallel()
	m := lead(t, alone(t))
	file := filepath.Join(memberDir(&m.cfg), "wal", "left.wal")
	for _, content := range []string{`{"mail-password":"earlier"}`, ""} {
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		err := m.tryErasure(t.Context(), &secretErasure{tries: erasureTriesMax}, 0)
		v := m.sched.Load().viewAt(time.Now())
		shown := slices.ContainsFunc(health.Judge(v.m, v.facts).Codes, func(c health.Code) bool {
			return c.Code == health.AlertFailed && strings.Contains(c.Summary, "unencrypted alert secrets on p1")
		})
		if fails := content != ""; shown != fails || (err != nil) != fails {
			t.Errorf("with %q: %v, and the status shows it: %v", content, err, shown)
		}
	}
}

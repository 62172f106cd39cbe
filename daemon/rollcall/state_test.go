package rollcall

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ashlar"
)

func TestStateFileOfReleasesIsKept(t *testing.T) {
	disk := ashlar.DiskID{7}
	released := `{"version":1,"quiet":"2026-01-03T00:00:00Z","began":"2026-01-01T00:00:00Z","last_full":"2026-01-02T00:00:00Z",` +
		`"debts":[{"disk":"` + disk.String() + `","from":"2026-01-02T12:00:00Z","event":"2026-01-02T13:00:00Z"}]}`
	path := filepath.Join(t.TempDir(), stateFile)
	if err := os.WriteFile(path, []byte(released), 0o600); err != nil {
		t.Fatal(err)
	}
	r := New(Config{Dir: filepath.Dir(path)})
	if p := r.mu.state.pending[disk]; p.From.Hour() != 12 || p.Event.Hour() != 13 {
		t.Errorf("the pending check is %+v", p)
	}
	r.save()
	if saved, err := os.ReadFile(path); err != nil || strings.TrimSpace(string(saved)) != released {
		t.Errorf("saved %s, %v", saved, err)
	}
}

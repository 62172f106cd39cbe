package fileaccess

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"ashlar/internal/integrationtest"
)

// The member removes used tokens while another command hands the directory to its user.
func TestOwnToleratesFilesThatVanish(t *testing.T) {
	integrationtest.Needs(t, "root")
	if os.Geteuid() != 0 {
		t.Skip("only root changes owners")
	}
	dir := t.TempDir()
	var done atomic.Bool
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		defer done.Store(true)
		for i := range 2000 {
			path := filepath.Join(dir, strconv.Itoa(i))
			if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Remove(path)); err != nil {
				t.Error(err)
				return
			}
		}
	})
	for !done.Load() {
		if err := Own(dir, "root"); err != nil {
			t.Fatal(err)
		}
	}
	if err := Own(filepath.Join(dir, "missing"), "root"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a missing directory: %v", err)
	}
}

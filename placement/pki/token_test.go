package pki

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"ashlar/placement/wire"
)

// Configuration management makes and uses the tokens of many servers at once.
func TestConcurrentTokensStayValid(t *testing.T) {
	dir, a, now := t.TempDir(), newTestCA(t, "test"), time.Now()
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for range 40 {
				token, expired := NewToken(a.Certificate(), wire.RoleStorage), NewToken(a.Certificate(), wire.RoleGateway)
				key, err := token.Key()
				if err := errors.Join(err, expired.Offer(dir, now), Forget(dir, now), token.Offer(dir, now.Add(time.Hour))); err != nil {
					t.Errorf("making a token: %v", err)
				}
				role, err := Offered(dir, key, now)
				if err := errors.Join(err, Use(dir, key)); err != nil || role != wire.RoleStorage {
					t.Errorf("a new token has role %q: %v", role, err)
				}
			}
		})
	}
	wg.Wait()
	if left, err := os.ReadDir(filepath.Join(dir, tokensDir)); err != nil || len(left) > 0 {
		t.Errorf("files left: %v, %v", left, err)
	}
}

func TestForgetIgnoresOtherFiles(t *testing.T) {
	dir, now := t.TempDir(), time.Now()
	token := NewToken(newTestCA(t, "test").Certificate(), wire.RoleStorage)
	key, err := token.Key()
	path := tokenFile(dir, key)
	if err := errors.Join(err, token.Offer(dir, now), os.Rename(path, path+".new")); err != nil {
		t.Fatal(err)
	}
	if err := Forget(dir, now); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(path + ".new"); err != nil {
		t.Error(err)
	}
}

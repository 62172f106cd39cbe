package keyring

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/health"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
)

func TestKeyThatAClientNamesIsInUse(t *testing.T) {
	path := filepath.Join(t.TempDir(), "keyring")
	if err := os.WriteFile(path, []byte("kms first "+key()+"\nkms second "+key()+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	l, err := Follow(path)
	if err != nil {
		t.Fatal(err)
	}
	second := l.mu.file.Selected(store.SSEKMS, "second")
	r := &Roster{Accepted: []Accepted{{Key: second, Unused: time.Now().Add(-time.Minute)}}, Keyrings: map[string][]Key{}}
	r.Accept(l.mu.file.Selected(store.SSEKMS, "first"))
	m := &member{Live: l}
	m.enter(r, l.mu.file, time.Now())
	if r.Find(second).Unused.IsZero() {
		t.Fatal("nobody has named the key, but it is in use")
	}
	if _, _, err := l.Seal(t.Context(), store.SSEKMS, "second", sse.NewKey(), nil); err != nil {
		t.Fatal(err)
	}
	m.enter(r, l.mu.file, time.Now())
	if !r.Find(second).Unused.IsZero() {
		t.Error("an object is sealed with the key, but it may be removed")
	}
}

// A gateway may meet a key before its next comparison does: after a start, or just after the key was accepted.
func TestOpenComparesBeforeItDeniesAKey(t *testing.T) {
	path := filepath.Join(t.TempDir(), "keyring")
	if err := os.WriteFile(path, []byte("kms first "+key()+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	l, err := Follow(path)
	if err != nil {
		t.Fatal(err)
	}
	rows := metatest.NewModel()
	l.Join(Cluster{Meta: rows})
	if _, err := l.Open(t.Context(), store.SSEKMS, "second", nil, nil); !errors.Is(err, store.ErrNoSuchEncryptionKey) {
		t.Errorf("a key that the cluster does not use: %v", err)
	}
	if _, err := UpdateRoster(t.Context(), rows, func(r *Roster) error {
		r.Format = rosterFormat
		r.Accept(Key{Kind: KindKMS, Name: "second"})
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if _, err := l.Open(t.Context(), store.SSEKMS, "second", nil, nil); !errors.Is(err, ErrMismatch) || !ashlar.Is(err, ashlar.Unavailable) {
		t.Errorf("a key that the cluster uses: %v", err)
	}
}

// Nothing tells a gateway that the row was deleted.
func TestUnopenedRowIsReportedUntilItIsNoLongerRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, roster := &Live{path: "keyring"}, &Roster{}
		for range 2 {
			l.noteUnopened(roster, &Ring{}, store.SealedKey{Mode: store.SSES3, KeyID: "rare"})
			time.Sleep(unopenedFor - time.Second)
			if problem := l.unopenedProblem(&Ring{}, roster); !strings.Contains(problem, "lacks sse-s3 rare") {
				t.Errorf("after a read: %q", problem)
			}
		}
		time.Sleep(time.Second)
		if problem := l.unopenedProblem(&Ring{}, roster); problem != "" {
			t.Errorf("without another read: %q", problem)
		}
	})
}

func TestAnIdleGatewayAsksForTheStatusOnlyAtIntervals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j, calls, failure := newJoined(t), 0, errInjected
		j.Status = func(context.Context) (health.Status, error) {
			calls++
			return health.Status{Gateways: []health.Gateway{{Name: j.Self.Name, ReportsKeys: true}}}, failure
		}
		twoRounds := func(when string, want int) {
			t.Helper()
			calls = 0
			for range 2 {
				noError(t, j.round(t.Context(), j.Maps()))
			}
			if calls != want {
				t.Errorf("%s: %d calls for the status, want %d", when, calls, want)
			}
		}
		twoRounds("while the quorum does not respond", 2)
		failure = nil
		twoRounds("when it responds", 1)
		time.Sleep(seenEvery - time.Second)
		twoRounds("within the interval", 0)
		time.Sleep(time.Second)
		twoRounds("after the interval", 1)
	})
}

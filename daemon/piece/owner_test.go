package piece

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

var patient = ashlar.Owner{Bucket: ashlar.BucketID([]byte("id of the bucket")), Key: "name-of-a-patient", Part: 2, Offset: 1 << 33}

// withKey returns a later map with a names key that repeats a letter.
func withKey(m *topology.Map, letter string, hides bool) *topology.Map {
	m = m.Clone()
	m.Epoch++
	m.Keys.Names, m.Stored = strings.Repeat(letter, topology.NamesKeyBytes), 0
	if hides {
		m.Stored = topology.StoresHiddenNames
	}
	return m
}

func TestOwnersAreEncryptedOnlyOnTheDevice(t *testing.T) {
	s, dev, m := newStore(t)
	m.Store(withKey(m.Load(), "a", true))
	put := func(p *wire.Piece) {
		t.Helper()
		if err := s.PutPiece(t.Context(), p); err != nil {
			t.Fatal(err)
		}
	}
	describe := func(p *wire.Piece) wire.Piece {
		t.Helper()
		told, err := s.DescribePiece(t.Context(), wire.PieceRange{PieceID: p.PieceID, Disk: disk, Epoch: 3})
		if err != nil {
			t.Fatal(err)
		}
		return told
	}
	p, rebuilt, ownerless, journal := aPiece(0, 100), aPiece(1, 100), aPiece(2, 100), aPiece(3, 100)
	p.Owner, ownerless.Owner = patient, ashlar.Owner{}
	journal.Owner = ashlar.Owner{Bucket: ashlar.JournalBucket(), Key: "shard-0/witness"}
	journal.Stripe = ashlar.NewStripeID(journal.Owner.Bucket, journal.Owner.Key, 0, 0, ashlar.JournalWrite)
	put(p)
	put(ownerless)
	put(journal)
	for _, letter := range []string{"", "b"} {
		m.Store(withKey(m.Load(), letter, true))
		told := describe(p)
		if told.Owner != (ashlar.Owner{}) || told.Encrypted.NamesKey == 0 {
			t.Errorf("with the key %q: %+v", letter, told)
		}
		if got, err := s.get(t, p, 0, 100, 3); err != nil || !bytes.Equal(got, p.Data) {
			t.Errorf("the data with the key %q: %v", letter, err)
		}
		if got := describe(journal).Owner; got != journal.Owner {
			t.Errorf("the journal's owner with the key %q: %+v", letter, got)
		}
		rebuilt.Owner, rebuilt.Encrypted = told.Owner, told.Encrypted
		put(rebuilt)
	}
	m.Store(withKey(m.Load(), "a", false))
	for one, want := range map[*wire.Piece]ashlar.Owner{p: patient, rebuilt: patient, ownerless: {}} {
		if told := describe(one); told.Owner != want || told.Encrypted != (wire.EncryptedOwner{}) {
			t.Errorf("piece %d: %+v", one.Index, told)
		}
	}
	if medium := dev.Medium(); bytes.Contains(medium, []byte(patient.Key)) || bytes.Contains(medium, patient.Bucket[:]) {
		t.Error("the device shows the owner")
	}
}

func TestAPutWaitsForTheMapThatMayHideNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pending := withKey(&topology.Map{}, "a", false)
		hiding, arrives := withKey(pending, "a", true), time.Now().Add(newerMapWait+time.Second)
		s := NewStore(func() *topology.Map {
			if time.Now().Before(arrives) {
				return pending
			}
			return hiding
		})
		if owner, key, err := s.storedOwner(t.Context(), &wire.Piece{Owner: patient, Epoch: pending.Epoch}); owner != patient || key != 0 || err != nil {
			t.Errorf("before the disks have the key: %+v, %x, %v", owner, key, err)
		}
		p := &wire.Piece{Owner: patient, Epoch: hiding.Epoch}
		if _, _, err := s.storedOwner(t.Context(), p); !ashlar.Is(err, ashlar.Unavailable) {
			t.Errorf("without the sender's map: %v", err)
		}
		if owner, key, err := s.storedOwner(t.Context(), p); owner == patient || key == 0 || err != nil {
			t.Errorf("once that has arrived: %+v, %x, %v", owner, key, err)
		}
	})
}

func BenchmarkEncryptOwner(b *testing.B) {
	m := withKey(&topology.Map{}, "a", true)
	s, p := NewStore(func() *topology.Map { return m }), &wire.Piece{Owner: ashlar.Owner{Key: strings.Repeat("k", 64)}}
	b.ReportAllocs()
	for b.Loop() {
		if _, _, err := s.storedOwner(b.Context(), p); err != nil {
			b.Fatal(err)
		}
	}
}

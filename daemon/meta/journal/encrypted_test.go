package journal

import (
	"bytes"
	"encoding/hex"
	"errors"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/namekey"
)

const secretRows = "name-of-a-patient"

var (
	namesKey        = namekey.New(bytes.Repeat([]byte{7}, 32))
	encryptedOwner  = ashlar.Owner{Bucket: ashlar.JournalBucket(), Key: Stream{Shard: 3, Session: 9}.Key(), Part: 5}
	encryptedHeader = Header{First: true, Last: true, Cluster: ashlar.ClusterID{9}, Parent: 8, ParentEnd: 4, From: 100, To: 120, Time: time.Unix(1, 0).UTC()}
)

func encryptedStripe() []byte {
	stripe := append(make([]byte, RecordAt(namesKey)), secretRows...)
	encryptedHeader.SealWith(namesKey, encryptedOwner, stripe)
	return stripe
}

// These bytes are on disks, and must never change.
func TestGoldenStripeOfVersion2(t *testing.T) {
	const want = "020333dbf98d090000000000000000000000000000000800000000000000040000006400000000000000780000000000000000ca9a3b00000000" +
		"1a5dcf509cc2f5e85d4c432ca6d135e93fe19ee3b96b2ab20f271357a097d47c484ab76c88"
	stripe := encryptedStripe()
	if got := hex.EncodeToString(stripe); got != want {
		t.Errorf("%s, want %s", got, want)
	}
	h, rows, err := Open(encryptedOwner, stripe, nil, namekey.New(make([]byte, 32)), namesKey)
	if err != nil || h != encryptedHeader || string(rows) != secretRows || !bytes.Equal(stripe, encryptedStripe()) {
		t.Errorf("%+v, %q, %v", h, rows, err)
	}
}

func TestAMissingKeyIsNotDamage(t *testing.T) {
	stripe := encryptedStripe()
	if h, err := Verify(encryptedOwner, stripe); err != nil || h != encryptedHeader || IndexOf(stripe) != h.To {
		t.Errorf("the header: %+v, %v", h, err)
	}
	for _, key := range []*namekey.Key{nil, namekey.New(make([]byte, 32))} {
		if _, _, err := Open(encryptedOwner, stripe, key); !errors.Is(err, ErrNoKey) || !ashlar.Is(err, ashlar.Invalid) {
			t.Errorf("with key %x: %v", key.ID(), err)
		}
	}
}

func TestDamageIsNotAMissingKey(t *testing.T) {
	stripe := encryptedStripe()
	for bit := 8; bit < 8*len(stripe); bit++ {
		stripe[bit/8] ^= 1 << (bit % 8)
		if _, _, err := Open(encryptedOwner, stripe, namesKey); !ashlar.Is(err, ashlar.Corrupt) {
			t.Errorf("bit %d: %v", bit, err)
		}
		stripe[bit/8] ^= 1 << (bit % 8)
	}
	for n := range len(stripe) {
		if _, _, err := Open(encryptedOwner, stripe[:n], namesKey); !ashlar.Is(err, ashlar.Corrupt) {
			t.Errorf("%d bytes: %v", n, err)
		}
	}
	stripe[0] = version
	if _, _, err := Open(encryptedOwner, stripe); !ashlar.Is(err, ashlar.Corrupt) {
		t.Errorf("as version 1: %v", err)
	}
}

func BenchmarkSeal(b *testing.B) {
	for name, key := range map[string]*namekey.Key{"unencrypted": nil, "encrypted": namesKey} {
		b.Run(name, func(b *testing.B) {
			stripe := make([]byte, 256*ashlar.KiB)
			b.SetBytes(int64(len(stripe)))
			for b.Loop() {
				encryptedHeader.SealWith(key, encryptedOwner, stripe)
			}
		})
	}
}

package keyring

// A secret's file can go back in time alone, and a gateway cannot tell an old secret from a new one. So the
// data disks remember the secrets that have sealed them, and only an operator returns to one of those.

import (
	"encoding/binary"
	"errors"
	"slices"
	"strings"

	"ashlar/s3gw/internal/auth/kdf"
	"ashlar/s3gw/sse"
)

const historyMax = 200

var errReplacedSecret = errors.New("its root secret or recovery-secret-file is one that was replaced, so the disks keep the later one: " +
	"write that into the file, or return to the earlier one with `ashlar keyring forget --accept-earlier-secret`")

// IsReplacedSecret reports whether a health.GatewayReport.DiskKeysProblem waits for Roster.Overwrite.
func IsReplacedSecret(problem string) bool {
	return strings.Contains(problem, "--accept-earlier-secret")
}

// secretHistory passes from each version of the sealed keys to the next, which needs no secret.
type secretHistory struct {
	Salt []byte `json:"salt"`
	// Digests open nothing, and are as slow to test as the sealed keys. The last is that of the present secret.
	Digests []uint64 `json:"digests"`
}

// hasReplaced reports whether the secret of a digest has sealed an earlier version, but not the present one.
func (h secretHistory) hasReplaced(digest uint64) bool {
	i := slices.Index(h.Digests, digest)
	return i >= 0 && i < len(h.Digests)-1
}

// with returns the history of the next version.
func (h secretHistory) with(digest uint64) secretHistory {
	all := append(slices.DeleteFunc(slices.Clone(h.Digests), func(d uint64) bool { return d == digest }), digest)
	return secretHistory{h.Salt, all[max(len(all)-historyMax, 0):]}
}

// digester keeps the last digest, because each takes a slow derivation.
type digester struct {
	secret, salt string
	digest       uint64
}

func (d *digester) digestOf(secret string, salt []byte) (uint64, error) {
	if d.secret != secret || d.salt != string(salt) {
		key, err := kdf.FromRootSecret(secret, salt)
		if err != nil {
			return 0, err
		}
		*d = digester{secret, string(salt), binary.BigEndian.Uint64(key[:])}
	}
	return d.digest, nil
}

// nextHistory returns the history for the version that replaces s, which is nil before the first one.
func (k *diskKeeper) nextHistory(version uint64, s *Sealed, secret Secret) (secretHistory, error) {
	if k.firstSalt == nil {
		k.firstSalt = sse.NewSalt()
	}
	history := secretHistory{Salt: k.firstSalt}
	if s != nil && s.History.Salt != nil {
		history = s.History
	}
	digest, err := k.digestOf(secret.Value, history.Salt)
	if err != nil {
		return history, err
	}
	if roster := k.view.Load().roster; history.hasReplaced(digest) && (roster == nil || roster.Overwrite != version) {
		return history, errReplacedSecret
	}
	return history.with(digest), nil
}

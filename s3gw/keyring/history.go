package keyring

// A secret's file can go back in time alone, and a gateway cannot tell an old secret from a new one. So the
// data disks remember the secrets that have sealed them, and only an operator returns to one of those.

import (
	"errors"
	"slices"
	"strings"

	"ashlar/s3gw/sse"
)

const historyMax = 200

var errReplacedSecret = errors.New("its root secret or recovery-secret-file is one that was replaced, and only the later one opens the disks: " +
	"if the earlier one is right, run `ashlar keyring forget --accept-earlier-secret`; if the later one is, write that into the file")

// IsReplacedSecret reports whether a health.GatewayReport.DiskKeysProblem waits for Roster.Overwrite.
func IsReplacedSecret(problem string) bool {
	return strings.Contains(problem, "--accept-earlier-secret")
}

// secretHistory passes from each version of the sealed keys to the next, which needs no secret.
type secretHistory struct {
	// Salt is that of the slow derivation: see stretched.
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

// nextHistory returns the history for the version that replaces s, which is nil before the first one.
func (k *diskKeeper) nextHistory(version uint64, s *Sealed, secret Secret) (secretHistory, error) {
	if k.firstSalt == nil {
		k.firstSalt = sse.NewSalt()
	}
	history := secretHistory{Salt: k.firstSalt}
	if s != nil {
		history = s.History
	}
	if err := k.stretched.derive(secret.Value, history.Salt); err != nil {
		return history, err
	}
	digest, roster := k.stretched.digest(), k.view.Load().roster
	if history.hasReplaced(digest) && (roster == nil || roster.Overwrite != version) {
		return history, errReplacedSecret
	}
	return history.with(digest), nil
}

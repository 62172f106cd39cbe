package keyring

// A secret's file can go back in time alone, and a gateway cannot tell an old secret from a new one. So the
// data disks remember the secrets that have sealed them, and only an operator returns to one of those.
// But a mistyped secret seals them too, so a recent change can be undone, by writing the earlier secret again.
// A file that was restored, or that a rolling change has not reached yet, was written before that change.

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"ashlar/s3gw/sse"
)

const (
	historyMax = 200
	// undoWithin is how long after its replacement a secret may return without a command.
	undoWithin = time.Hour
)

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
	// Replaced says when the secrets that may still return were replaced, by the clock of the gateway that did it.
	Replaced map[uint64]time.Time `json:"replaced,omitempty"`
}

// hasReplaced reports whether the secret of a digest has sealed an earlier version, but not the present one.
func (h secretHistory) hasReplaced(digest uint64) bool {
	i := slices.Index(h.Digests, digest)
	return i >= 0 && i < len(h.Digests)-1
}

// isCorrection reports whether a secret that was written at a time undoes its recent replacement.
func (h secretHistory) isCorrection(digest uint64, written, now time.Time) bool {
	return h.mayReturn(digest, now) && written.After(h.Replaced[digest])
}

// mayReturn reports whether a secret was replaced recently. A time far in the future, from a wrong clock, is not recent.
func (h secretHistory) mayReturn(digest uint64, now time.Time) bool {
	at, ok := h.Replaced[digest]
	return ok && now.Sub(at).Abs() < undoWithin
}

// with returns the history of the next version.
func (h secretHistory) with(digest uint64, written, now time.Time) secretHistory {
	all := slices.Clone(h.Digests)
	replaced := map[uint64]time.Time{}
	switch {
	case !h.hasReplaced(digest):
		maps.Copy(replaced, h.Replaced)
		if len(all) > 0 {
			replaced[all[len(all)-1]] = now.UTC()
		}
	case h.isCorrection(digest, written, now):
		// The later secrets count as new again: the operator may repeat the change.
		all = all[:slices.Index(all, digest)]
		maps.Copy(replaced, h.Replaced)
	} // otherwise an operator has chosen the secret, which no gateway undoes
	all = append(slices.DeleteFunc(all, func(d uint64) bool { return d == digest }), digest)
	all = all[max(len(all)-historyMax, 0):]
	next := secretHistory{h.Salt, all, replaced}
	maps.DeleteFunc(replaced, func(d uint64, _ time.Time) bool { return !next.hasReplaced(d) || !next.mayReturn(d, now) })
	return next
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
	digest, now, roster := k.stretched.digest(), time.Now(), k.view.Load().roster
	if history.hasReplaced(digest) && !history.isCorrection(digest, secret.Written, now) && (roster == nil || roster.Overwrite != version) {
		return history, errReplacedSecret
	}
	return history.with(digest, secret.Written, now), nil
}

package directory

// Each periodic check writes the row of an external user. This file keeps that cheap: the index tells the
// job whom to check next, and a write that changes no permission leaves the caches alone.

import (
	"encoding/hex"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/auth/signonindex"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store/row"
)

// accountBytes is the length of a canonical id in a key.
const accountBytes = 32

// noteRead remembers an external user as it is stored.
func (ch *change) noteRead(key []byte, m record) {
	if p, ok := m.(*Principal); ok && p.External != nil {
		if ch.externals == nil {
			ch.externals = map[string]*Principal{}
		}
		ch.externals[string(key)] = proto.CloneOf(p)
	}
}

// noteExternalWrites adds the index entries of the external users that the change writes, and finds the renewals.
func (ch *change) noteExternalWrites() {
	now, writes := ch.d.clock(), map[string]int{}
	for _, put := range ch.txn.Puts {
		writes[string(put.Key)]++
	}
	for _, key := range ch.txn.Deletes { // not those that the loop adds
		if writes[string(key)] == 0 {
			ch.removeKnown(key, nil)
		}
	}
	for _, put := range ch.txn.Puts { // not those that the loop adds
		p := &Principal{}
		if !isSort(put.Key, byte(User)) || len(put.Key) < 2+accountBytes || proto.Unmarshal(put.Value, p) != nil || p.External == nil {
			continue
		}
		known := signonindex.KnownAs(p.Name, p.External)
		ch.removeKnown(put.Key, known)
		account := accountOfUser(put.Key)
		if ch.pass.Writer == writegate.Client {
			signonindex.Add(&ch.txn, account, append(known, signonindex.EntriesOf(p.Name, p.External, now)...))
		} else { // no job retires entries at a standby, and a merge of two sites can duplicate a person
			signonindex.Invalidate(&ch.txn, account)
		}
		if was := ch.externals[string(put.Key)]; was != nil && writes[string(put.Key)] == 1 && onlyRenews(was, p, now) {
			ch.options.renewals = append(ch.options.renewals, string(put.Key))
		}
	}
}

func accountOfUser(key []byte) string { return hex.EncodeToString(key[2 : 2+accountBytes]) }

// removeKnown deletes the entries that the user under a key had when it was read, unless it keeps them.
func (ch *change) removeKnown(key []byte, keeps []signonindex.Entry) {
	if was := ch.externals[string(key)]; was != nil {
		signonindex.Remove(&ch.txn, accountOfUser(key), signonindex.KnownAs(was.Name, was.External), keeps)
	}
}

// onlyRenews reports whether an identity that was derived from the earlier row stays correct. A cached
// one expires with the earlier lease, so that may grow, but not shrink. Any field not named here counts.
func onlyRenews(was, next *Principal, now time.Time) bool {
	same, e := proto.CloneOf(was), next.External
	if was.External.valid(now) { // otherwise a rejection may be cached
		same.External.ValidUntilS = max(was.External.ValidUntilS, e.ValidUntilS)
	}
	same.External.AskedNs, same.External.NeededUntilS, same.External.OtherGroups = e.AskedNs, e.NeededUntilS, e.OtherGroups
	same.External.RefreshToken, same.External.RefreshClaimNs = e.RefreshToken, e.RefreshClaimNs
	return proto.Equal(same, next)
}

// withoutRenewals returns the puts that caches must learn of.
func (o commitOptions) withoutRenewals(puts []meta.Put) []meta.Put {
	return slices.DeleteFunc(slices.Clone(puts), func(p meta.Put) bool { return slices.Contains(o.renewals, string(p.Key)) })
}

// changesNoIdentity reports whether a committed change has only renewed users.
func (ch *change) changesNoIdentity() bool {
	return ch.options.renewals != nil && len(ch.txn.Deletes) == 0 &&
		!slices.ContainsFunc(ch.options.withoutRenewals(ch.txn.Puts), func(p meta.Put) bool { return p.Key[0] == row.KindIdentity })
}

package directory

// How a primary merges the changes to identities that a former primary has made. A row that only the
// former primary has changed is adopted. Otherwise the primary's stays and a conflict says so, but what
// can only revoke access counts from either site: the end of a key, user, role, identity provider or
// account, and a stricter policy (mirrornarrow.go).

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar/daemon/meta"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store/row"
)

// MergeOrder sorts states for Merge: what exists, managed policies first, then access keys, then
// what is gone, users first.
func MergeOrder(state *RowState) int {
	switch {
	case isSort(state.Key, sortKey):
		return 1
	case state.Key[0] == row.KindAudit: // earlier, it would say that the primary has deleted the key
		return 4
	case state.Value != nil && isSort(state.Key, sortPolicy):
		return -1
	case state.Value != nil:
		return 0
	case isSort(state.Key, byte(User)), isSort(state.Key, byte(Role)):
		return 2
	}
	return 3
}

// merging is the merge of one row.
type merging struct {
	*change
	m      *Mirror
	theirs *RowState
	ours   *meta.Row // nil if there is none
	// take says that the former primary's state is the later one.
	take bool
	how  writegate.Merge
	// withheld becomes that of the conflict.
	withheld []string
}

// Merge merges a row of a former primary.
func (m *Mirror) Merge(ctx context.Context, how writegate.Merge, state *RowState) error {
	if key := state.Key; !mirrored(key) || isSort(key, sortCounter) || isSort(key, sortSession) {
		return nil // the counters follow the rows that they count
	}
	m = NewMirror(m.d.ForRemoval()) // as in Put
	return m.d.change(ctx, func(ch *change) (err error) {
		ch.pass = writegate.Pass{Writer: writegate.Returning}
		g := &merging{change: ch, m: m, theirs: state, how: how}
		logged, err := ch.readRow(writegate.Subject{Row: state.Key}.LogKey())
		if err != nil {
			return err
		}
		if g.ours, err = ch.readRow(state.Key); err != nil {
			return err
		}
		g.take = how.Trusted && logged == nil
		detail, err := g.merge()
		if err != nil || detail == "" {
			return err
		}
		c := replication.Conflict{ID: replication.ConflictID(how.Term, state.Key), Kind: replication.ConflictIdentity,
			Found: m.d.clock().UTC(), Name: m.Describe(state.Key), Detail: detail, Withheld: g.withheld}
		key := writegate.Key(writegate.SortConflict, []byte(c.ID)...)
		if earlier, err := ch.readRow(key); err != nil {
			return err
		} else if earlier != nil {
			c.KeepWithheld(earlier.Value)
		}
		value, err := json.Marshal(c)
		ch.txn.Puts = append(ch.txn.Puts, meta.Put{Key: key, Value: value})
		return err
	})
}

// readRow is read for any row. It returns nil if there is none.
func (ch *change) readRow(key []byte) (*meta.Row, error) {
	r, err := ch.d.row(ch.ctx, key)
	cond := meta.Cond{Key: key, Kind: meta.CondAbsent}
	if r != nil {
		cond.Kind, cond.Version = meta.CondVersion, r.Version
	}
	ch.txn.Conds = append(ch.txn.Conds, cond)
	return r, err
}

// merge fills the transaction, and describes the conflict, if there is one.
func (g *merging) merge() (conflict string, err error) {
	key, theirs := g.theirs.Key, g.theirs.Value
	switch {
	case g.ours == nil && theirs == nil, g.ours != nil && bytes.Equal(g.ours.Value, theirs):
		return "", nil
	case key[0] == row.KindAudit:
		return "", g.addDeleted(key, g.ours, theirs)
	case isSort(key, sortCreations):
		if g.ours == nil && g.take {
			g.txn.Puts = append(g.txn.Puts, meta.Put{Key: key, Value: theirs})
		}
		return "", nil
	case isSort(key, sortKey):
		return g.mergeKey()
	case isSort(key, byte(User)), isSort(key, byte(Role)), isSort(key, byte(Group)) && theirs != nil:
		return g.mergePrincipal()
	case isSort(key, sortTenant) && g.ours != nil && theirs != nil:
		return g.mergeTenant()
	case isSort(key, sortProvider) && theirs == nil:
		p := &Provider{}
		if err := decode(g.ours, p); err != nil {
			return "", err
		}
		return g.mergeDeletion(p.CreatedNs, nil), nil
	case !g.take && g.ours != nil && theirs != nil && isSort(key, sortPolicy):
		return g.narrowPolicy()
	case !g.take && g.ours != nil && isSort(key, sortProvider):
		return g.narrowProvider()
	case !g.take, theirs == nil && (isSort(key, sortTenant) || isSort(key, sortTenantName)):
		return g.notTaken(), nil
	case theirs != nil:
		g.txn.Puts = append(g.txn.Puts, meta.Put{Key: key, Value: theirs})
		return "", nil
	}
	if isSort(key, byte(Group)) || isSort(key, sortPolicy) {
		counter := counterOf(g.account(), key[1], string(key[len(under(g.account(), 0)):]))
		if uses, err := g.d.counter(g.ctx, counter); err != nil || uses != 0 {
			return g.notTaken(), err
		}
		g.retire(key, counter)
	} else {
		g.drop(key)
	}
	if was := new(Principal); isSort(key, byte(Group)) && decode(g.ours, was) == nil {
		g.recount(was, nil)
	}
	return "", nil
}

func (g *merging) notTaken() string {
	switch {
	case g.theirs.Value == nil:
		return "the former primary deleted it; it was kept"
	case g.ours == nil:
		return "only the former primary had it; it was not created"
	}
	return "the former primary had another state of it; the primary's applies"
}

// account returns that of a row within one.
func (g *merging) account() *iam.Account { return accountOfRow(g.theirs.Key) }

func accountOfRow(key []byte) *iam.Account {
	const accountBytes = 32
	return &iam.Account{Canonical: hex.EncodeToString(key[2:min(2+accountBytes, len(key))])}
}

// both decodes the two states. A state without a row leaves its message as it is.
func (g *merging) both(ours, theirs record) error {
	if g.ours != nil {
		if err := decode(g.ours, ours); err != nil {
			return err
		}
	}
	if g.theirs.Value == nil {
		return nil
	}
	return decode(&meta.Row{Key: g.theirs.Key, Value: g.theirs.Value}, theirs)
}

// recount changes the counters and the index for a principal that is replaced. Either may be nil.
func (g *merging) recount(was, is *Principal) {
	for delta, p := range map[int64]*Principal{-1: was, 1: is} {
		for _, group := range p.GetGroups() {
			g.count(counterOf(g.account(), byte(Group), group), delta)
		}
		for _, attached := range append(slices.Clip(p.GetAttached()), p.GetBoundary()) {
			g.countAttached(g.account(), attached, delta)
		}
	}
	g.d.members.Update(&g.txn, g.theirs.Key, was.GetGroups(), is.GetGroups())
}

// mergePrincipal leaves the list of access keys to mergeKey.
func (g *merging) mergePrincipal() (conflict string, err error) {
	ours, theirs := &Principal{}, &Principal{}
	if err := g.both(ours, theirs); err != nil {
		return "", err
	}
	role := isSort(g.theirs.Key, byte(Role))
	replaced := theirs.CreatedNs > ours.CreatedNs && g.ours != nil && g.predatesTerm(ours.CreatedNs)
	switch {
	case role && (g.theirs.Value == nil || replaced && !g.take):
		return g.mergeDeletion(ours.CreatedNs, ours), nil
	case g.theirs.Value == nil:
		return g.mergeDeletedUser(ours)
	}
	theirs.Keys, theirs.DeletedKeys = ours.Keys, ours.DeletedKeys
	if proto.Equal(ours, theirs) {
		return "", nil
	}
	if g.take {
		g.recount(ours, theirs)
		return "", g.put(g.theirs.Key, theirs)
	}
	// Users name a group by its name, so another group of the same name counts too.
	if g.ours == nil || ours.Id != theirs.Id && !replaced && !isSort(g.theirs.Key, byte(Group)) {
		return g.notTaken(), nil
	}
	return g.narrowPrincipal(ours, theirs)
}

// predatesTerm reports whether a row was created before the promotion, so that the former primary may have had it.
func (g *merging) predatesTerm(createdNs int64) bool {
	return createdNs < time.UnixMilli(g.how.Term).UnixNano()
}

const deletedAnyway = "the former primary deleted it, so it is deleted"

// mergeDeletion deletes a role, or an identity provider if role is nil.
func (g *merging) mergeDeletion(createdNs int64, role *Principal) (conflict string) {
	if !g.take && !g.theirs.Deleted && !g.predatesTerm(createdNs) {
		return "" // the former primary never had it
	}
	g.drop(g.theirs.Key)
	if role != nil {
		g.recount(role, nil)
	}
	if g.take {
		return ""
	}
	return deletedAnyway
}

// mergeDeletedUser keeps a user who has access keys that the former primary did not know, and deactivates those.
func (g *merging) mergeDeletedUser(ours *Principal) (conflict string, err error) {
	switch deleted := g.how.Trusted && g.theirs.Deleted && g.predatesTerm(ours.CreatedNs); {
	case !g.take && !deleted:
		return g.notTaken(), nil
	case len(ours.Keys) == 0:
		g.recount(ours, nil)
		g.drop(g.theirs.Key)
		if !g.take {
			conflict = deletedAnyway
		}
		return conflict, nil
	}
	for _, id := range ours.Keys {
		k := &AccessKey{}
		if _, err := g.read(accessKeyRow(id), k); err != nil {
			return "", err
		}
		if k.Active {
			g.d.switchKey(k, false)
			if err := g.put(accessKeyRow(id), k); err != nil {
				return "", err
			}
		}
	}
	if ours.External != nil {
		ours.External.Removals++
	}
	return "the former primary deleted it; it was kept, and its access keys are inactive", g.put(g.theirs.Key, ours)
}

func (g *merging) mergeTenant() (conflict string, err error) {
	ours, theirs := &Tenant{}, &Tenant{}
	if err := g.both(ours, theirs); err != nil {
		return "", err
	}
	switch {
	case ours.State > Tenant_SUSPENDED:
		return "", nil
	case g.take && theirs.State <= Tenant_SUSPENDED:
		return "", g.put(g.theirs.Key, theirs)
	}
	targets := len(ours.NotifyTargets)
	ours.NotifyTargets, _ = g.narrowList(ours.NotifyTargets, theirs.NotifyTargets, func(name string) string { return "notification target " + name })
	switch {
	case theirs.State != Tenant_ACTIVE && ours.State == Tenant_ACTIVE:
		ours.State = Tenant_SUSPENDED
		return "the former primary suspended or deleted it, so it is suspended", g.put(g.theirs.Key, ours)
	case len(ours.NotifyTargets) < targets:
		return replication.Narrowed, g.put(g.theirs.Key, ours)
	}
	return g.notTaken(), nil
}

// mergeKey never makes a key work that the primary has ended.
func (g *merging) mergeKey() (conflict string, err error) {
	ours, theirs, id := &AccessKey{}, &AccessKey{}, string(g.theirs.Key[2:])
	if err := g.both(ours, theirs); err != nil {
		return "", err
	}
	if g.theirs.Value == nil {
		if !g.take && !g.theirs.Deleted {
			return "", nil // the former primary never had it
		}
		g.drop(g.theirs.Key)
		return "", g.assignKey(id, ours, nil)
	}
	if g.ours == nil {
		if was, err := g.readRow(deletedKeyRow(id)); err != nil || was != nil && !theirs.Imported() {
			return "", err
		} else if was != nil || !g.take {
			return g.notTaken(), nil
		}
		return g.takeKey(id, nil, theirs)
	}
	state, err := g.m.stateOf(g.ctx, g.ours)
	if err == nil && bytes.Equal(state.Value, g.theirs.Value) && bytes.Equal(state.Secret, g.theirs.Secret) {
		return "", nil
	}
	if g.take && (ours.Active || !theirs.Active) {
		return g.takeKey(id, ours, theirs)
	}
	ended := !theirs.Active || theirs.Deactivations > ours.Deactivations || theirs.CreatedNs > ours.CreatedNs ||
		theirs.ExpiresS != 0 && (ours.ExpiresS == 0 || theirs.ExpiresS < ours.ExpiresS)
	revoked := theirs.IsRevoked() || theirs.secretSince() > ours.secretSince()
	if !ended || ours.IsRevoked() || !ours.Active && !revoked {
		return g.notTaken(), nil
	}
	g.d.switchKey(ours, false)
	ours.Deactivations = max(ours.Deactivations, theirs.Deactivations)
	return "the former primary deactivated, replaced or limited it, so it is inactive", g.put(g.theirs.Key, ours)
}

func (g *merging) takeKey(id string, ours, theirs *AccessKey) (conflict string, err error) {
	if theirs.User != "" {
		holder := &Principal{}
		if _, err := g.d.get(g.ctx, holderRow(theirs), holder); err != nil {
			return "", err
		}
		if holder.Id != theirs.UserId && ours == nil {
			return g.notTaken(), nil
		}
	}
	value, err := g.m.sealed(g.ctx, g.theirs)
	if err != nil {
		return "", err
	}
	k := &AccessKey{}
	if err := decode(&meta.Row{Key: g.theirs.Key, Value: value}, k); err != nil {
		return "", err
	}
	// Whoever has a key that the primary has revoked could create another at the former primary,
	// or rename the user whom the primary has restricted.
	if k.Active && k.User != "" && (ours == nil || !bytes.Equal(holderRow(ours), holderRow(k))) {
		changed, err := g.readRow(writegate.Subject{Row: holderRow(cmp.Or(ours, k))}.LogKey())
		if err != nil {
			return "", err
		}
		if changed != nil {
			g.d.switchKey(k, false)
			conflict = "the former primary created or moved it, and the primary has changed its user, so it is inactive"
		}
	}
	return conflict, cmp.Or(g.put(g.theirs.Key, k), g.assignKey(id, ours, theirs))
}

func holderRow(k *AccessKey) []byte {
	return keyOf(&iam.Account{Canonical: hex.EncodeToString(k.GetAccount())}, byte(User), k.GetUser())
}

// assignKey makes the lists of users follow a key that passes from one state to another. Either may be nil.
func (g *merging) assignKey(id string, was, is *AccessKey) error {
	for i, k := range []*AccessKey{was, is} {
		if k.GetUser() == "" || i == 0 && bytes.Equal(holderRow(was), holderRow(is)) {
			continue
		}
		p := &Principal{}
		there, err := g.read(holderRow(k), p)
		if err != nil {
			return err
		}
		if listed, holds := slices.Contains(p.Keys, id), k == is && p.Id == k.UserId; !there || listed == holds {
			continue
		} else if holds {
			p.Keys = append(p.Keys, id)
		} else {
			p.Keys = slices.DeleteFunc(p.Keys, func(other string) bool { return other == id })
		}
		if err := g.put(holderRow(k), p); err != nil {
			return err
		}
	}
	return nil
}

package directory

// The restore of a backup undoes later changes, but no revocation. Those are carried over from the state
// that the restore replaces. Only a row of that state counts, never the lack of one: it may be incomplete,
// or older than the backup. A restore needs no keyring, but with one it can compare secrets (fate.go).

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/account"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// carriedRows are copied in one transaction.
const carriedRows = 100

func carriedRow() []byte { return row.AuditKey('m', nil) }

// Revocations has those rows of shard 0 that can show a revocation.
type Revocations map[string][]byte

// See takes the rows and changes of shard 0, oldest first. A nil value deletes the row.
func (r Revocations) See(key, value []byte) {
	switch {
	case !mirrored(key):
	case value == nil:
		delete(r, string(key))
	case key[0] == row.KindAudit, isSort(key, sortKey), isSort(key, sortTenant), isSort(key, byte(User)), isSort(key, byte(Group)):
		r[string(key)] = bytes.Clone(value)
	}
}

// get reports false for a row that is missing or damaged.
func (r Revocations) get(key []byte, m record) bool {
	value, there := r[string(key)]
	return there && decode(&meta.Row{Key: key, Value: value}, m) == nil
}

// Carried reports whether CarryOver has begun to change the rows of a restore.
func Carried(ctx context.Context, restored meta.Store, run ashlar.ID) (bool, error) {
	r, err := New(restored, nil, Options{}).row(ctx, carriedRow())
	return r != nil && bytes.Equal(r.Value, run[:]), err
}

// CarryOver repeats the revocations in the restored rows, and describes each to report. It can be repeated.
// complete says that r has seen all of the present state. keys may open the secrets of access keys.
func (r Revocations) CarryOver(ctx context.Context, restored meta.Store, run ashlar.ID, complete bool, report func(string), keys ...store.Keys) error {
	c := &carrying{d: New(restored, nil, Options{}).ForRemoval(), present: r, complete: complete, report: report}
	c.openers = []*Directory{c.d}
	for _, with := range keys {
		c.openers = append(c.openers, New(restored, nil, Options{Keys: with}))
	}
	err := c.commit(ctx, func(ch *change) (string, error) {
		ch.txn.Puts = append(ch.txn.Puts, meta.Put{Key: carriedRow(), Value: run[:]})
		return "", nil
	})
	if err != nil {
		return err
	}
	rows := slices.Sorted(maps.Keys(r))
	identities, _ := slices.BinarySearch(rows, string(rune(row.KindIdentity)))
	if err := c.copyDeleted(ctx, slices.DeleteFunc(slices.Clone(rows[:identities]), isForgottenKeyRow)); err != nil {
		return err
	}
	err = c.d.pages(ctx, accessKeyRow(""), nil, func(restored *meta.Row) (bool, error) {
		k, id := &AccessKey{}, string(restored.Key[2:])
		if decode(restored, k) != nil { // a damaged key works nowhere
			return true, nil
		}
		f, err := c.fateOf(ctx, id, k)
		if err != nil || f == kept || f == continued && !c.narrow(id, k) {
			return true, err
		}
		return true, c.commit(ctx, func(ch *change) (string, error) { return c.key(ch, id, f) })
	})
	if err == nil { // only now, because fateOfMissing compares them with those of the backup
		err = c.copyDeleted(ctx, slices.DeleteFunc(slices.Clone(rows[:identities]), func(key string) bool { return !isForgottenKeyRow(key) }))
	}
	for i := identities; i < len(rows) && err == nil; i++ {
		err = c.status(ctx, []byte(rows[i]))
	}
	return err
}

type carrying struct {
	d        *Directory
	openers  []*Directory
	present  Revocations
	complete bool
	report   func(string)
}

// commit reports what fn returns, unless that is empty. It skips damaged rows.
func (c *carrying) commit(ctx context.Context, fn func(*change) (string, error)) error {
	var done string
	err := c.d.changeWith(ctx, unaudited, func(ch *change) (err error) {
		ch.local = true // the other site of a pair compares all rows after a restore
		done, err = fn(ch)
		return err
	})
	if err == nil && done != "" {
		c.report(done)
	}
	return unlessCorrupt(err)
}

func (c *carrying) copyDeleted(ctx context.Context, keys []string) error {
	for some := range slices.Chunk(keys, carriedRows) {
		if err := c.copyAtOnce(ctx, some); err != nil {
			return err
		}
	}
	return nil
}

func (c *carrying) copyAtOnce(ctx context.Context, keys []string) error {
	return c.commit(ctx, func(ch *change) (string, error) {
		for _, key := range keys {
			ours, err := ch.readRow([]byte(key))
			if err == nil {
				err = unlessCorrupt(ch.addDeleted([]byte(key), ours, c.present[key]))
			}
			if err != nil {
				return "", err
			}
		}
		return "", nil
	})
}

// narrow gives a continued key its later deactivations and its earlier expiration. It reports whether that changes it.
func (c *carrying) narrow(id string, k *AccessKey) (changed bool) {
	now := &AccessKey{}
	if !c.present.get(accessKeyRow(id), now) {
		return false
	}
	if now.secretSince() > k.secretSince() { // or the record of an earlier deletion would count against it
		k.SecretNs, k.SecretMayBeOlder, changed = now.secretSince(), now.datedByVersion6() || k.datedByVersion6(), true
	}
	revoked := k.IsRevoked()
	if now.Deactivations > k.Deactivations || now.ActivatedS > k.ActivatedS { // so that ended sessions and URLs stay so
		k.Deactivations, k.ActivatedS, changed = max(k.Deactivations, now.Deactivations), max(k.ActivatedS, now.ActivatedS), true
	}
	if k.Active && !now.Active || now.IsRevoked() && !revoked {
		k.Active, changed = false, true
	}
	k.setRevoked(revoked || now.IsRevoked())
	if now.ExpiresS != 0 && (k.ExpiresS == 0 || now.ExpiresS < k.ExpiresS) {
		k.ExpiresS, changed = now.ExpiresS, true
	}
	return changed
}

func (c *carrying) key(ch *change, id string, f fate) (done string, err error) {
	k := &AccessKey{}
	if there, err := ch.read(accessKeyRow(id), k); err != nil || !there {
		return "", err
	}
	switch wasActive := k.Active; f {
	case ended:
		return c.deleteKey(ch, id, k)
	case doubtful:
		c.d.switchKey(k, false)
		if wasActive {
			done = describeKey(id, k) + " is inactive, because it may have been deleted or got another secret after the backup. If not, run `ashlar key activate`."
		}
	case continued:
		c.narrow(id, k)
		if wasActive && !k.Active {
			done = describeKey(id, k) + " stays inactive."
		}
	}
	return done, ch.put(accessKeyRow(id), k)
}

func describeKey(id string, k *AccessKey) string {
	if k.User == "" {
		return fmt.Sprintf("The root key %s of account %s", id, account.IDOf(hex.EncodeToString(k.Account)))
	}
	return fmt.Sprintf("The access key %s of %s", id, k.User)
}

func (c *carrying) deleteKey(ch *change, id string, k *AccessKey) (done string, err error) {
	isKey := func(other string) bool { return other == id }
	ch.drop(accessKeyRow(id))
	done = describeKey(id, k) + " stays deleted."
	deleted := &DeletedKey{}
	switch {
	case c.present.get(accessKeyRow(id), &AccessKey{}):
		done = describeKey(id, k) + " is deleted, because it got another secret after the backup: create it again with that."
		err = c.bury(ch, id, k, k.secretSince(), true)
	case c.present.get(deletedKeyRow(id), deleted) && deleted.SecretNs == 0 && k.Imported() && k.SecretNs != 0:
		err = c.bury(ch, id, k, k.secretSince(), false) // a record without a time has not replaced an earlier one
	}
	if err != nil {
		return "", err
	}
	if k.User != "" {
		p := &Principal{}
		if there, err := ch.read(holderRow(k), p); err != nil || !there {
			return done, err
		}
		p.Keys = slices.DeleteFunc(p.Keys, isKey)
		return done, ch.put(holderRow(k), p)
	}
	t, key := &Tenant{}, tenantRow(account.IDOf(hex.EncodeToString(k.Account)))
	if there, err := ch.read(key, t); err != nil || !there {
		return done, err
	}
	if t.RootKeys = slices.DeleteFunc(t.RootKeys, isKey); len(t.RootKeys) == 0 {
		done += fmt.Sprintf(" For a new one, run `ashlar account rotate-key %s`.", t.Name)
	}
	return done, ch.put(key, t)
}

// bury records that the secrets which a key has got up to a time are revoked, unless a later time is recorded.
func (c *carrying) bury(ch *change, id string, k *AccessKey, untilNs int64, remembered bool) error {
	deleted := &DeletedKey{}
	if _, err := ch.read(deletedKeyRow(id), deleted); err != nil || deleted.SecretNs >= untilNs {
		return err
	}
	canonical := hex.EncodeToString(k.Account)
	a := &iam.Account{ID: cmp.Or(account.IDOf(canonical), canonical)} // a restore has no configuration with the ids of others
	if canonical == iam.RootCanonical() {
		a.ID = iam.RootID
	}
	return ch.put(deletedKeyRow(id), &DeletedKey{Format: format, Account: a.ID, Holder: iam.ARN(a, "user", "/", k.User), SecretNs: untilNs, Remembered: remembered})
}

// recordOfDropped returns what must stay known of a present key if the backup lacks it, or nil. The next restore
// may bring an earlier state of that key.
func (c *carrying) recordOfDropped(id string, k *AccessKey) func(*change) error {
	forgotten := &DeletedKey{}
	switch {
	case k.IsRevoked(): // or a program would create it again, and active
		return func(ch *change) error {
			secret := c.open(ch.ctx, id, k)
			if secret == "" {
				return c.bury(ch, id, k, k.secretSince(), false)
			}
			return cmp.Or(ch.revokeSecret(k.owner(), id, secret), c.bury(ch, id, k, k.secretSince(), true))
		}
	case len(k.FormerSecrets) > 0, !k.datedByVersion6() && c.present.get(revokedRow(k.owner(), id), &RevokedSecrets{}):
		return func(ch *change) error { return c.bury(ch, id, k, k.secretSince()-1, true) }
	case !k.Imported() && c.present.get(forgottenKeyRow(id), forgotten) && forgotten.hasUnlisted():
		return func(ch *change) error { return ch.spare(id) }
	}
	return nil
}

// status carries over what a row of the present state has switched off.
func (c *carrying) status(ctx context.Context, key []byte) error {
	k, t, p := &AccessKey{}, &Tenant{}, &Principal{}
	var repeat func(*change) (string, error)
	switch {
	case isSort(key, sortKey) && c.present.get(key, k):
		record := c.recordOfDropped(string(key[2:]), k)
		if record == nil {
			return nil
		}
		repeat = func(ch *change) (string, error) {
			if there, err := ch.read(key, &AccessKey{}); err != nil || there {
				return "", err
			}
			return "", record(ch)
		}
	case isSort(key, sortTenant) && c.present.get(key, t) && t.State != Tenant_ACTIVE:
		repeat = func(ch *change) (string, error) {
			if there, err := ch.read(key, t); err != nil || !there || t.State != Tenant_ACTIVE {
				return "", err
			}
			t.State = Tenant_SUSPENDED
			return fmt.Sprintf("The account %s is suspended, because it was suspended or deleted after the backup.", t.Name), ch.put(key, t)
		}
	case (isSort(key, byte(User)) || isSort(key, byte(Group))) && c.present.get(key, p) && isDisabled(p):
		repeat = func(ch *change) (string, error) {
			if there, err := ch.read(key, p); err != nil || !there || isDisabled(p) {
				return "", err
			}
			at, _ := findInline(p, DisabledPolicy)
			p.Inline = slices.Insert(p.Inline, at, &Document{Name: DisabledPolicy, Text: DenyAll})
			return fmt.Sprintf("The %s %s stays disabled.", Sort(key[1]), p.Name), ch.put(key, p)
		}
	default:
		return nil
	}
	return c.commit(ctx, repeat)
}

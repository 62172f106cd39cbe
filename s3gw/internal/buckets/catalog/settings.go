package catalog

import (
	"maps"
	"slices"
	"strings"

	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/s3gw/account"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// SettingBytesMax bounds one configuration of a bucket.
const SettingBytesMax = 64 << 10

// Setting returns the value of one of the bucket's settings, nil if there is none. It must not be changed.
func (b *Bucket) Setting(name string) []byte { return SettingIn(b.Row.Settings, name) }

// SettingIn returns the value of a setting, nil if there is none. It must not be changed.
func SettingIn(settings []*row.Setting, name string) []byte {
	name = StoredName(settings, name)
	for _, m := range settings {
		if m.Name == name {
			if m.Value == nil {
				return []byte{}
			}
			return m.Value
		}
	}
	return nil
}

func PutSetting(rec *row.Bucket, setting string, value []byte) error {
	if len(value) > SettingBytesMax {
		return storeerr.Invalid("%s of %d bytes", setting, len(value))
	}
	setting = StoredName(rec.Settings, setting)
	at, found := slices.BinarySearchFunc(rec.Settings, setting, func(m *row.Setting, n string) int {
		return strings.Compare(m.Name, n)
	})
	if found {
		rec.Settings = slices.Delete(rec.Settings, at, at+1)
	}
	if value != nil {
		rec.Settings = slices.Insert(rec.Settings, at, &row.Setting{Name: setting, Value: value})
	}
	return nil
}

// An older gateway knows no tenants, so it rejects their keys. But it would serve their public
// buckets, whatever their suspension and quota. So a tenant's bucket stores a policy that all older
// releases read as a denial of everything, and has its real one under another name.
const (
	PolicySetting       = "policy"
	TenantPolicySetting = "tenant-policy"
	closedToOlder       = "This bucket belongs to an account that needs a newer gateway."
)

// StoredName returns the name under which a bucket stores a setting.
func StoredName(settings []*row.Setting, name string) string {
	if name == PolicySetting && slices.ContainsFunc(settings, func(m *row.Setting) bool { return m.Name == name && string(m.Value) == closedToOlder }) {
		return TenantPolicySetting
	}
	return name
}

func InitialSettings(owner string, given map[string][]byte) (list []*row.Setting) {
	all := map[string][]byte{}
	maps.Copy(all, given)
	if account.IDOf(owner) != "" {
		all[PolicySetting] = []byte(closedToOlder)
		if given[PolicySetting] != nil {
			all[TenantPolicySetting] = given[PolicySetting]
		}
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		list = append(list, &row.Setting{Name: name, Value: all[name]})
	}
	return list
}

// SettingAck is where a bucket keeps when its writes are acknowledged. It is part of the
// format.
const SettingAck = "ack"

// Ack is what the record says; where that is not understood it is the quorum.
func (b *Bucket) Ack() wire.Ack {
	for _, m := range b.Row.Settings {
		if m.Name == SettingAck {
			a, _ := wire.ParseAck(string(m.Value))
			return a
		}
	}
	return wire.AckQuorum
}

// SettingReads is where a bucket's Reads are kept. It is part of the format.
const SettingReads = "reads"

// Reads is what the record says; what it does not understand it does not allow.
func (b *Bucket) Reads() metadb.Reads {
	for _, m := range b.Row.Settings {
		if m.Name == SettingReads {
			r, _ := metadb.ParseReads(string(m.Value))
			return r
		}
	}
	return metadb.Reads{}
}

// SettingKept marks the copy of a bucket that the primary site has deleted.
const SettingKept = "site-kept"

// SettingAuditLog marks a bucket of the audit log. No rule hides a locked object there behind a
// delete marker, because copies of the bucket would then lack it.
const SettingAuditLog = "audit-log"

// Local reports whether the bucket belongs to this site alone. Each site has an audit log of its own.
func (b *Bucket) Local() bool {
	return slices.ContainsFunc(b.Row.Settings, func(m *row.Setting) bool { return m.Name == SettingKept || m.Name == SettingAuditLog })
}

// RequireOwner makes the creation of a bucket fail if its owner is a tenant that was deleted.
func RequireOwner(txn *meta.Txn, owner string) {
	if id := account.IDOf(owner); id != "" {
		txn.Conds = append(txn.Conds, meta.Cond{Key: row.CreationsKey(id), Kind: meta.CondExists})
		txn.Adds = append(txn.Adds, meta.Add{Key: row.CreationsKey(id), Delta: 1})
	}
}

// Package directory keeps who there is inside an account: users, groups, roles, access
// keys, managed policies and identity providers, as rows of the metadata. It answers
// for whom an access key acts and what that one may.
//
// It knows the rules of IAM: names, limits, what must be gone before something can be
// deleted. It does not know HTTP, and it does not judge whether its caller may change
// what it changes: the gateway does, before it calls. Errors are *s3.Error with the
// codes of IAM, or of a kind.
//
// # Rows
//
// All rows lie on shard 0, that of the buckets' directory. A is the canonical id of the
// account, 32 bytes, L(name) a name in lower case: names differ in more than case.
//
//	key                       value          what
//	'i' 'k' access-key        AccessKey      found in one read
//	'i' 'u' A L(name)         Principal      a user; format 2 for one of an identity provider (external.go)
//	'i' 'g' A L(name)         Principal      a group
//	'i' 'r' A L(name)         Principal      a role
//	'i' 'p' A L(name)         Policy         a managed policy
//	'i' 'o' A url             Provider       an OpenID Connect provider, without its scheme and a slash at the end
//	'i' 'l' A hash(DN)        ListedGroup    the id of an LDAP group that has a denial
//	'i' 'n' A 'g' L(name)     counter        members of a group
//	'i' 'n' A 'p' L(name)     counter        how often a policy is attached, or a boundary
//	'i' 'a' id                Tenant         an account that was created at run time; stays after its deletion
//	'i' 'A' name              Tenant         only its id
//	'i' 'c' id                counter        see row.CreationsKey
//	'i' 'L' 0                 RateLimits     all that the operator has set (ratelimits.go)
//	'i' 's' 0                 SessionSecret  seals session tokens; made when first needed
//	'i' 'f' id                FallbackKey    wrapped with the root secret
//	'e' "fallback " id        FallbackKey    as it is; the journal leaves it out
//	'i' 'w' 0                 see package keyring
//	'i' '?' 0                 never written, only deleted (saved.go)
//	'A' 'k' access-key        DeletedKey     for the audit log; stays after the deletion of the user and account
//	'A' 'k' ' ' hash(key)     DeletedKey     without a holder: what remains of older generated keys
//	'A' 'k' "  " A ' ' key    RevokedSecrets keep a program from bringing a key back (revoked.go); A is in hex
//	'A' 'm'                   the id of the last restore that was given the revocations (restored.go)
//
// What is changed together is changed in one mini-transaction that depends on every
// row that it was decided by. The counters change with what they count, and whatever
// they count keeps its group or policy from being deleted.
//
// A managed policy is attached by its name, or, if it is one that every account has
// (arn:aws:iam::aws:policy/NAME), by "aws:" and its name.
//
// # Secrets
//
// The secret of an access key must be had as it is: signatures are HMACs. Its 32 bytes
// are sealed by the gateway's keyring where there is one, bound to the access key, and
// else by a fallback key: then whoever can read a state directory or a backup can sign. They are
// shown once, by CreateKey, and never listed or logged. The session secret is kept
// likewise. An imported secret has any length: it is encrypted with those 32 bytes.
// Keys of a keyring that is gone cannot be used until it is back.
//
// Whether a credential is alive is decided in origin.go, for all kinds.
//
// # Age
//
// Lookup answers from memory what it read or validated at most CacheFor ago. So a key that was
// deleted, a policy that was taken away, a user that is gone stops working within that
// time at every gateway, and at once at the one that was told. While the metadata
// cannot be asked, users are refused (503) and root keys go on.
package directory

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/internal/metadata/dircache"
	"ashlar/s3gw/internal/metadata/dirindex"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/sigv4"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

//go:generate sh -c "cd ../../.. && protoc --plugin=protoc-gen-go=$(go tool -n protoc-gen-go) --go_out=. --go_opt=paths=source_relative s3gw/iam/directory/record.proto"

// Options are the choices of a Directory; each has a default.
type Options struct {
	// Clock is time.Now if nil.
	Clock func() time.Time
	// Sleep waits for Clock to advance. It is time.Sleep if nil.
	Sleep func(time.Duration)
	// Keys seals the secrets of access keys. Without one, a fallback key does.
	Keys store.Keys
	// Maps tells whether all gateways know fallback keys and imported access keys. If it is nil,
	// no fallback key is used, and imports are accepted.
	Maps func() *topology.Map
	// MinIO accepts identity policies in the forms of policy.ParseMinIO.
	MinIO bool
	// RecordFormats is that of store.Options.
	RecordFormats func(context.Context, topology.StoredFormats) error
	// CacheBytes and CacheExpiry are those of store.Options, for the cache of identities.
	CacheBytes  int
	CacheExpiry time.Duration
}

// Directory answers for the accounts of a configuration: their root keys and all that
// the metadata have of them. Its methods may be called from many goroutines.
type Directory struct {
	*iam.Static
	*shared
	// audit and removal are set in the results of Audited and ForRemoval.
	audit   *audit.Change
	removal bool
}

// shared is what all views of a Directory have in common.
type shared struct {
	meta  meta.Store
	clock func() time.Time
	sleep func(time.Duration)
	keys  store.Keys
	minio bool
	cache cache
	texts parsed
	vault vault
	// unchanged has the permanent keys beyond keepFor.
	unchanged dircache.Cache[sigv4.Credential]
	members   *dirindex.Index
	gates     writegate.Keeper

	maps     func() *topology.Map
	fallback fallback
	// rootHashes has the results of hashOfRoot.
	rootHashes sync.Map
	// keyDigests has the results of Mirror.ConfiguredKey.
	keyDigests sync.Map

	recordFormats func(context.Context, topology.StoredFormats) error
}

// New returns the directory of the accounts in the metadata.
func New(m meta.Store, accounts *iam.Static, opt Options) *Directory {
	d := &Directory{Static: accounts}
	d.shared = &shared{meta: m, clock: opt.Clock, sleep: opt.Sleep, keys: opt.Keys, minio: opt.MinIO, maps: opt.Maps, recordFormats: opt.RecordFormats}
	d.fallback.tried = map[string]attempt{}
	if d.clock == nil {
		d.clock = time.Now
	}
	if d.sleep == nil {
		d.sleep = time.Sleep
	}
	d.cache.loads = make(chan struct{}, loadsMax)
	d.unchanged = dircache.Cache[sigv4.Credential]{Kind: row.KindIdentity, Meta: m, Map: opt.Maps, Now: d.clock, Lag: keepFor}
	d.unchanged.BytesMax, d.unchanged.ExpiryInterval = opt.CacheBytes, opt.CacheExpiry
	d.members = d.newMemberIndex()
	d.gates.Get, d.gates.Map = d.members.Get, d.newestMap
	return d
}

// Audited returns a view of d that commits the record of a change with the transaction that makes it
// take effect. The change may be nil.
func (d *Directory) Audited(change *audit.Change) *Directory {
	view := *d
	view.audit = change
	return &view
}

// ForRemoval returns a view of d for changes that take access away, which a full store accepts. That
// includes the fallback key that such a change may store first, in a transaction of its own.
func (d *Directory) ForRemoval() *Directory {
	view := *d
	view.removal = true
	return &view
}

const (
	shard ashlar.ShardID = 0
	// format is the version of every message but an imported access key, whose secret and
	// limits an older release would not see.
	format         = 1
	importedFormat = 2

	// attemptsMax bounds how often a change is decided anew because a row changed.
	attemptsMax = 100
	// commitTimeout bounds one change, attemptTimeout one try of its commit.
	commitTimeout  = 20 * time.Second
	attemptTimeout = 5 * time.Second
	readTimeout    = 5 * time.Second
	pauseMin       = time.Millisecond
	pauseMax       = 50 * time.Millisecond
)

// record is a row's value.
type record interface {
	proto.Message
	GetFormat() uint32
}

// get fills m with the row under key. It returns the row's version, 0 if there is none.
func (d *Directory) get(ctx context.Context, key []byte, m record) (version uint64, err error) {
	return d.untrackedReader().get(ctx, key, m)
}

func decode(r *meta.Row, m record) error {
	if err := proto.Unmarshal(r.Value, m); err != nil {
		return ashlar.E("directory: read", string(r.Key[:2]), ashlar.Corrupt, err)
	}
	if p, ok := m.(*Principal); ok && p.Format == externalFormat && p.External != nil {
		return nil
	}
	if _, key := m.(*AccessKey); m.GetFormat() != format && !(key && m.GetFormat() == importedFormat) {
		return ashlar.E("directory: read", string(r.Key[:2]), ashlar.Corrupt, errors.New("the row was written by a newer program"))
	}
	return nil
}

// change is one decision and what it writes: one mini-transaction.
type change struct {
	d   *Directory
	ctx context.Context
	txn meta.Txn

	options commitOptions
	// pass says who writes, in a paired cluster. A local change means nothing to the other site.
	pass  writegate.Pass
	local bool
	// externals are the external users that were read, by key.
	externals map[string]*Principal
}

// read fills m with the row under key and reports whether there is one. The change
// depends on that.
func (ch *change) read(key []byte, m record) (bool, error) {
	version, err := ch.d.get(ch.ctx, key, m)
	if err != nil {
		return false, err
	}
	cond := meta.Cond{Key: key, Kind: meta.CondAbsent}
	if version != 0 {
		cond = meta.Cond{Key: key, Kind: meta.CondVersion, Version: version}
	}
	ch.txn.Conds = append(ch.txn.Conds, cond)
	if version != 0 {
		ch.noteRead(key, m)
	}
	return version != 0, nil
}

func (ch *change) put(key []byte, m record) error {
	value, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	ch.txn.Puts = append(ch.txn.Puts, meta.Put{Key: key, Value: value})
	return err
}

func (ch *change) drop(key []byte) { ch.txn.Deletes = append(ch.txn.Deletes, key) }

func (ch *change) count(counter []byte, delta int64) {
	ch.txn.Adds = append(ch.txn.Adds, meta.Add{Key: counter, Delta: delta})
}

// retire deletes a row and its counter, which must be zero.
func (ch *change) retire(key, counter []byte) {
	ch.txn.Conds = append(ch.txn.Conds, meta.Cond{Key: counter, Kind: meta.CondZero})
	ch.txn.Deletes = append(ch.txn.Deletes, key, counter)
}

// forRequest returns the options for a change that a caller of an exported method asks for; see Audited.
func (d *Directory) forRequest() commitOptions { return commitOptions{audit: d.audit} }

// commitOptions decide how a transaction is audited and stored.
type commitOptions struct {
	// audit is the request whose record is committed with the transaction. It is nil if there is none.
	audit *audit.Change
	meta  meta.Options
	// began is the cluster map from before the reads that the transaction depends on, if there were any.
	began *topology.Map
	// renewals are the keys of the users whose cached identities stay correct.
	renewals []string
}

// unaudited are the options for a transaction that is not part of the caller's change.
var unaudited commitOptions

// asRemoval returns options with which a full store accepts the transaction.
func (o commitOptions) asRemoval() commitOptions {
	o.meta.Removal = true
	return o
}

// change is changeWith for the change that the caller asks for.
func (d *Directory) change(ctx context.Context, fn func(*change) error) error {
	return d.changeWith(ctx, d.forRequest(), fn)
}

// changeWith decides by fn and commits, until nothing came in between. It forgets what
// Lookup remembers, unless the change only renews users.
func (d *Directory) changeWith(ctx context.Context, options commitOptions, fn func(*change) error) error {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	keepCache := false
	defer func() {
		if !keepCache {
			d.cache.clear()
		}
	}()
	for n := range attemptsMax {
		options.began = d.newestMap()
		ch := &change{d: d, ctx: ctx, options: options}
		if err := fn(ch); err != nil {
			return err
		}
		err := ch.commit()
		var refused *meta.ConditionError
		switch {
		case err == nil:
			keepCache = ch.changesNoIdentity()
			return nil
		case !errors.As(err, &refused):
			return err
		case ch.txn.Conds[refused.Index].Kind == meta.CondZero:
			return s3.E(s3.DeleteConflict, "Cannot delete entity, it is still in use: a group must have no users, a policy must be attached to nothing.")
		}
		pause(ctx, n)
	}
	return ashlar.E("directory: change", "", ashlar.Busy, errors.New("too many changes at the same time"))
}

// commit applies the transaction, again under the same id until its outcome is known. After an
// attempt without one, a failed condition may be the transaction's own effect.
//
// No attempt is applied after a recovery. That forgets the id and gives the rows new versions, which can
// equal those that were read: the transaction would then undo a later change, or be applied twice.
func (d *Directory) commit(ctx context.Context, options commitOptions, txn *meta.Txn) error {
	if err := d.record(ctx, txn.Puts); err != nil {
		return err
	}
	announced := *txn
	announced.Puts = options.withoutRenewals(txn.Puts)
	defer d.unchanged.Invalidate(d.unchanged.Announce(&announced))
	txn.Adds = announced.Adds
	txn.ID = ashlar.RequestID(ashlar.NewID())
	if d.removal {
		options = options.asRemoval()
	}
	began := cmp.Or(options.began, d.newestMap())
	if began != nil {
		options.meta.Generation = &began.Generation
	}
	var unknown error
	for n := 0; ; n++ {
		if unknown != nil && d.newestMap().RecoveredSince(began, shard) {
			return unknown
		}
		err := d.tryCommit(ctx, options, txn)
		if err == nil || meta.IsUnsaved(err) {
			return err
		}
		if ashlar.Is(err, ashlar.Unavailable) {
			unknown = err
		}
		var refused *meta.ConditionError
		if errors.As(err, &refused) || ashlar.Is(err, ashlar.Invalid) || ashlar.Is(err, ashlar.Full) || !pause(ctx, n) {
			return cmp.Or(unknown, err)
		}
	}
}

// newestMap returns nil if there is none.
func (d *Directory) newestMap() *topology.Map {
	if d.maps == nil {
		return nil
	}
	return d.maps()
}

func (d *Directory) tryCommit(ctx context.Context, options commitOptions, txn *meta.Txn) error {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	return options.audit.Commit(ctx, meta.Bind(d.meta, options.meta), shard, txn)
}

// pause sleeps before attempt n+1; it reports false when ctx ended.
func pause(ctx context.Context, n int) bool {
	return ashlar.Backoff{Min: pauseMin, Max: pauseMax}.Sleep(ctx, n) == nil
}

// ListMax is the longest page of a list.
const ListMax = 1000

// firstPageRows keeps a short list from reading ListMax rows.
const firstPageRows = 12

// pages calls fn for each row whose key begins with prefix and is behind after, until fn
// returns false.
func (d *Directory) pages(ctx context.Context, prefix, after []byte, fn func(*meta.Row) (bool, error)) error {
	start := prefix
	if after != nil {
		start = append(after[:len(after):len(after)], 0)
	}
	rows := firstPageRows
	scan := meta.Scanner(func(ctx context.Context, req meta.ScanRequest) (meta.ScanPage, error) {
		req.Limit, rows = rows, min(8*rows, ListMax)
		return d.scan(ctx, req)
	})
	for r, err := range scan.Rows(ctx, meta.ScanRequest{Start: start, End: row.Successor(prefix)}) {
		if err != nil {
			return err
		}
		if more, err := fn(&r); err != nil || !more {
			return err
		}
	}
	return nil
}

func (d *Directory) scan(ctx context.Context, req meta.ScanRequest) (meta.ScanPage, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	return d.meta.Scan(ctx, shard, req)
}

package importer

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
)

// Before a run removes or replaces something, it copies it into an undo bucket of its own: first the
// data, then an entry that describes it. So whatever is gone has a complete entry, wherever the run
// was interrupted. The gateway closes that bucket to other users, and a lifecycle rule empties it.

const (
	// DefaultKeepDays is how long a run can be undone.
	DefaultKeepDays = 7
	// KeepNothing as Options.KeepDays makes removals permanent.
	KeepNothing = -1

	undoFormat     = 1
	undoTimeLayout = "20060102-150405"
	undoRules      = `<LifecycleConfiguration><Rule><ID>undo</ID><Status>Enabled</Status><Filter/><Expiration><Days>%d</Days></Expiration>` +
		`<AbortIncompleteMultipartUpload><DaysAfterInitiation>%[1]d</DaysAfterInitiation></AbortIncompleteMultipartUpload></Rule></LifecycleConfiguration>`
)

// The folders of an undo bucket.
const (
	folderBuckets    = "buckets/"
	folderVersions   = "versions/"
	folderStates     = "states/"
	folderSettings   = "settings/"
	folderIdentities = "identities/"
	folderData       = "data/"
)

func isUndoBucket(name string) bool { return strings.HasPrefix(name, replicator.UndoPrefix) }

// undoRecord is the record of imports that an undo bucket has.
type undoRecord struct {
	Format int       `json:"format"`
	Undo   int       `json:"undo_format"`
	Began  time.Time `json:"began"`
	Until  time.Time `json:"until"`
	// Of names the runs that this one has undone, if it is an undo.
	Of string `json:"of,omitempty"`
	// Unfinished is the scope of a final run until it, its repetition or its undo has ended.
	Unfinished string `json:"unfinished,omitempty"`
	// Repeats are the interrupted runs that this one repeats, the latest first.
	Repeats []string `json:"repeats,omitempty"`
}

// kept is an entry of an undo bucket.
type kept struct {
	// Bucket is the bucket of the destination, and Source the id of the source's record there.
	Bucket string `json:"bucket,omitempty"`
	Source string `json:"source,omitempty"`

	Version *keptVersion `json:"version,omitempty"`
	// Item is a setting or an identity. Before is its document, and After what the run made of a setting.
	Item   string `json:"item,omitempty"`
	Before []byte `json:"before,omitempty"`
	After  []byte `json:"after,omitempty"`
	// Record and Settings are those of a removed bucket.
	Record   *record           `json:"record,omitempty"`
	Settings map[string][]byte `json:"settings,omitempty"`
}

type keptVersion struct {
	Key      string    `json:"key"`
	ID       string    `json:"id"`
	StoredID string    `json:"stored_id"`
	Mark     string    `json:"mark"`
	Marker   bool      `json:"marker,omitempty"`
	Modified time.Time `json:"modified"`
	Size     int64     `json:"size,omitempty"`
	// Policy and Rules are digests of the bucket's policy and lifecycle rules when it was kept.
	Policy string `json:"policy,omitempty"`
	Rules  string `json:"rules,omitempty"`
	// State has its tags and its lock, and NewState what the run has changed them to.
	State    http.Header `json:"state,omitempty"`
	NewState http.Header `json:"new_state,omitempty"`
	// Data is the key of its copy in the undo bucket.
	Data string `json:"data,omitempty"`
	// Successor is the id of the null version that has replaced it.
	Successor string `json:"successor,omitempty"`
	// HiddenBy is the id of the delete marker that the run has put on it, instead of removing it.
	HiddenBy string `json:"hidden_by,omitempty"`
}

// keeper is the undo bucket of a run. It is created when the first thing is kept.
type keeper struct {
	once     sync.Once
	err      error
	id, of   string
	repeats  []string
	until    time.Time
	sequence atomic.Int64
	// used says that it has an entry.
	used      atomic.Bool
	announced sync.Once
}

func (im *Import) keeps() bool { return !im.opt.DryRun && im.opt.KeepDays != KeepNothing }

// undoBucket returns the name of the run's undo bucket, which the first call creates.
func (im *Import) undoBucket(ctx context.Context) (string, error) {
	k := &im.keeper
	k.once.Do(func() {
		days, now := im.opt.KeepDays, time.Now().UTC()
		if days == 0 {
			days = DefaultKeepDays
		}
		k.id, k.until = fmt.Sprintf("%s-%08x", now.Format(undoTimeLayout), rand.Uint32()), now.AddDate(0, 0, days)
		name := replicator.UndoPrefix + k.id
		record := undoRecord{Format: recordFormat, Undo: undoFormat, Began: now, Until: k.until, Of: k.of, Unfinished: im.scope(), Repeats: k.repeats}
		if k.err = im.createBucket(ctx, name, mustJSON(record)); k.err == nil {
			// It must have the policy that closes it to other users. An older gateway sets none.
			_, _, k.err = im.to.do(ctx, settingCall(http.MethodGet, name, "policy", nil))
		}
		if k.err == nil {
			_, _, k.err = im.to.do(ctx, settingCall(http.MethodPut, name, "lifecycle", fmt.Appendf(nil, undoRules, days)))
		}
		if k.err != nil {
			k.err = fmt.Errorf("cannot create a bucket for the undo: allow the key s3:* and s3:ReplicateObject on %s*, or add --keep-days 0: %w", replicator.UndoPrefix, k.err)
		}
	})
	return replicator.UndoPrefix + k.id, k.err
}

// announceUndo runs after the first entry is written. Until then there is nothing to undo.
func (im *Import) announceUndo() {
	k := &im.keeper
	k.used.Store(true)
	what := "what this run removes or replaces"
	if !im.opt.Final && k.of == "" {
		what = "that of which this run keeps a copy (only --final keeps all, and identities)"
	}
	im.notice(Notice{Type: Note, Item: "undo", Reason: fmt.Sprintf(
		"until %s, this command brings back %s: ashlar import --undo %s", k.until.Format("2006-01-02 15:04 MST"), what, im.UndoID())})
}

// createBucket creates a bucket with its record of imports. A bucket that exists keeps its own.
func (im *Import) createBucket(ctx context.Context, name string, record []byte) error {
	c := s3client.Call{Method: http.MethodPut, Bucket: name, Header: http.Header{replicator.RecordHeader: {base64.StdEncoding.EncodeToString(record)}}}
	if im.to.Region != "us-east-1" {
		c.Body = []byte("<CreateBucketConfiguration><LocationConstraint>" + im.to.Region + "</LocationConstraint></CreateBucketConfiguration>")
	}
	if _, _, err := im.to.do(ctx, c); s3client.CodeOf(err) != "BucketAlreadyOwnedByYou" {
		return err
	}
	return nil
}

// keep writes an entry.
func (im *Import) keep(ctx context.Context, name string, entry kept) error {
	bucket, err := im.undoBucket(ctx)
	if err != nil {
		return err
	}
	c := s3client.Call{Method: http.MethodPut, Bucket: bucket, Key: name, Body: mustJSON(entry), Header: http.Header{}}
	if im.Target.Encrypts && im.Target.UserID != "" {
		c.Header.Set(headerEncryption, string(store.SSES3))
	}
	if _, _, err = im.to.do(ctx, c); err == nil {
		im.keeper.announced.Do(im.announceUndo)
	}
	return err
}

// numbered returns the name of the next entry of a folder.
func (k *keeper) numbered(folder string) string {
	return fmt.Sprintf("%s%016d", folder, k.sequence.Add(1))
}

// keepIdentity is importplan.Plan.Keep.
func (im *Import) keepIdentity(ctx context.Context, item string, doc []byte) error {
	if !im.opt.Final || !im.keeps() {
		return nil
	}
	return im.keep(ctx, im.keeper.numbered(folderIdentities), kept{Item: item, Before: doc})
}

// isInDoubt reports whether the run may read another store than earlier ones did. What they brought
// may then be the only copy, so every run keeps what it replaces. An undo reads no store.
func (b *bucket) isInDoubt() bool {
	return b.keeper.of == "" && (b.inDoubt || b.record.Doubt != "" || b.wasUnproven)
}

// keepSetting saves a setting before it is removed or replaced.
func (b *bucket) keepSetting(ctx context.Context, name string, before, after []byte) error {
	if !b.keeps() {
		return nil
	}
	return b.keep(ctx, b.keeper.numbered(folderSettings), kept{Bucket: b.name, Source: b.record.ID, Item: name, Before: before, After: after})
}

// keepBucket saves what is left of a bucket that is about to be removed.
func (b *bucket) keepBucket(ctx context.Context) error {
	if !b.keeps() {
		return nil
	}
	entry := kept{Bucket: b.name, Source: b.record.ID, Record: &b.record, Settings: map[string][]byte{}}
	for _, name := range bucketSettings {
		doc, value, err := b.destinationSetting(ctx, name)
		if err != nil {
			return err
		} else if !isUnset(name, value) {
			entry.Settings[name] = doc
		}
	}
	return b.keep(ctx, folderBuckets+b.name, entry)
}

func describeVersion(v *version) *keptVersion {
	return &keptVersion{Key: v.Key, ID: v.ID, StoredID: v.StoredID, Mark: v.Source, Marker: v.marker(), Modified: v.LastModified, Size: v.Size}
}

// keepState saves the tags and the lock of a copy before a final run, or one in doubt, changes them.
func (b *bucket) keepState(ctx context.Context, v *version, before, after http.Header) error {
	if !b.opt.Final && !b.isInDoubt() || !b.keeps() {
		return nil
	}
	entry := describeVersion(v)
	entry.State, entry.NewState = before, after
	return b.keep(ctx, b.keeper.numbered(folderStates), kept{Bucket: b.name, Source: b.record.ID, Version: entry})
}

// entryName lists the entries of a key together, the newest version first.
func (b *bucket) entryName(v *version) string {
	inverted := v.storedID()
	for i := range inverted {
		inverted[i] = ^inverted[i]
	}
	return fmt.Sprintf("%s/%x/%s", b.name, sha256.Sum256([]byte(v.Key)), inverted)
}

// keepVersion saves a version of the destination. successor is the null version that replaces it, or nil.
func (b *bucket) keepVersion(ctx context.Context, v *version, successor *store.VersionID) error {
	if !b.keeps() {
		return nil
	}
	undo, err := b.undoBucket(ctx)
	if err != nil {
		return err
	}
	name := b.entryName(v)
	entry := describeVersion(v)
	entry.Policy, entry.Rules = digestOf(string(b.access.has)), digestOf(b.rules.has)
	if v.Author == store.AuthorLifecycle { // it comes back as an import's, which the next final run can remove
		entry.Mark = b.record.ID
	}
	if successor != nil {
		replaced := v.storedID()
		entry.Successor = successor.Above(replaced[:]).String()
	}
	// The data is copied first, so that an entry never describes something that cannot be restored.
	if !v.marker() {
		if entry.State, _, err = b.copyState(ctx, &pair{version: v, id: v.storedID()}); err != nil {
			return err
		}
		entry.Data = folderData + name
		now := time.Now()
		p := &pair{version: v, id: v.storedID(), target: &target{key: entry.Data, null: true, modified: now, mark: b.record.ID, state: http.Header{}}}
		if err := b.internalCopy(b.name, undo).copyVersion(ctx, p); err != nil {
			return fmt.Errorf("it cannot be kept for an undo: %w", err)
		}
	}
	return b.keep(ctx, folderVersions+name, kept{Bucket: b.name, Source: b.record.ID, Version: entry})
}

// sameOriginal reports whether two ids are those of copies of one version. It compares only their second
// halves, the hash: the gateway may raise the time in the first.
func sameOriginal(a, b string) bool { return len(a) == len(b) && a[len(a)/2:] == b[len(b)/2:] }

// isSuccessor reports whether a null version is the one that has replaced v. If only the metadata had
// changed, both are copies of one version, and only the entire id tells them apart.
func (v *keptVersion) isSuccessor(c *version) bool {
	return c.StoredID == v.Successor || sameOriginal(c.StoredID, v.Successor) && !sameOriginal(v.StoredID, v.Successor)
}

// internalCopy returns a bucket whose source is another bucket of the destination. It reports and counts nothing.
func (im *Import) internalCopy(from, to string) *bucket {
	quiet := &Import{opt: Options{Parallel: im.opt.Parallel}, Target: im.Target, to: im.to, slots: im.slots, report: func(Notice) {}}
	quiet.differences = newDifferences(nil)
	return &bucket{Import: quiet, name: to, sourceName: from, from: im.to.renaming(to, from), versioned: true, keepsKMSKey: true}
}

// dropExpired deletes the undo buckets that their lifecycle rule has emptied. One that stays does no harm.
func (im *Import) dropExpired(ctx context.Context) {
	runs, _ := im.undoRecords(ctx)
	for id, r := range runs {
		if time.Now().After(r.Until) && id != im.keeper.id && !im.opt.DryRun {
			_, _, _ = im.to.do(ctx, s3client.Call{Method: http.MethodDelete, Bucket: replicator.UndoPrefix + id})
		}
	}
}

package simulation

import (
	"cmp"
	"slices"
	"time"

	"ashlar"
	"ashlar/s3gw/store"
	"ashlar/segment"
)

// model is what clients were told. world.mu guards it.
type model struct {
	objects []*object
	uploads []*upload // those that may be open
	started []*upload // all
	// stripes has those of the versions and parts that were acknowledged, and that no request may
	// have removed since: these must not be lost.
	stripes map[ashlar.StripeID]*liveStripe
	// writes has every object that was added for each key, also those whose request failed.
	writes map[string][]*object
	// written has the content that each piece had when it was first stored.
	written map[segment.Key][]byte
	// committed has when each shard last responded to a commit.
	committed map[ashlar.ShardID]time.Time
	// commits has all of them, in order.
	commits []commit
	// journal has the stripes of the journal that were ever stored.
	journal map[ashlar.StripeID]*journalStripe
	// held has the stripes that no row may refer to, and that must stay all the same: see holdObjects.
	held map[ashlar.StripeID]*liveStripe
	keys int
	// imported has what imports have sent to each key.
	imported map[string][]*store.Replica
	// recoveries counts the calls of mayForget, so it is odd during a recovery.
	recoveries int
}

func newModel() model {
	return model{
		stripes: map[ashlar.StripeID]*liveStripe{}, written: map[segment.Key][]byte{}, imported: map[string][]*store.Replica{},
		committed: map[ashlar.ShardID]time.Time{}, journal: map[ashlar.StripeID]*journalStripe{}, held: map[ashlar.StripeID]*liveStripe{},
		writes: map[string][]*object{},
	}
}

// object is a key, one version of a key in a bucket with versioning, or a part of an upload.
type object struct {
	key, version string
	// bucket is set for those of a mirrored bucket, which are not among model.objects.
	bucket string
	// contents are what a read may return; nil stands for "no such object". There are several
	// after a request whose outcome is unknown.
	contents [][]byte
	stripes  []*liveStripe
	modified time.Time
	marks    marks
	// lockable: it may have a legal hold or a retention.
	lockable bool
	// past has the contents that acknowledged requests have ruled out. A recovery may bring them back.
	past    []formerContent
	changes int  // counts the requests that may have changed the content
	busy    bool // a request for it is in flight
}

type formerContent struct {
	content []byte
	until   time.Time
}

type liveStripe struct {
	ashlar.Stripe
	of    *object
	since time.Time
}

func (o *object) String() string { return cmp.Or(o.bucket, bucket) + "/" + o.key }

// live reports whether the object certainly exists.
func (o *object) live() bool { return len(o.stripes) > 0 }

// isEmpty reports whether the object certainly exists without content. Only createEmptyRanges writes such
// objects, and a recovery from a damaged journal can bring them back.
func (o *object) isEmpty() bool {
	return len(o.contents) == 1 && o.contents[0] != nil && len(o.contents[0]) == 0
}

// add returns an object that does not exist yet, as busy.
func (m *model) add(key string) *object {
	o := &object{key: key, contents: [][]byte{nil}, busy: true}
	m.objects = append(m.objects, o)
	m.writes[key] = append(m.writes[key], o)
	return o
}

func (m *model) remove(o *object) {
	m.objects = slices.DeleteFunc(m.objects, func(x *object) bool { return x == o })
}

func (m *model) protect(o *object, stored store.Object) {
	o.modified = stored.Modified
	for _, x := range stored.Extents {
		for s := range x.Stripes(stored.Bucket, o.key, 0, x.Bytes) {
			live := &liveStripe{s, o, time.Now()}
			m.stripes[s.ID], o.stripes = live, append(o.stripes, live)
		}
	}
}

// allow adds a content that the object may have.
func (m *model) allow(o *object, content []byte) {
	for _, s := range o.stripes {
		delete(m.stripes, s.ID)
	}
	o.stripes, o.contents = nil, append(o.contents, content)
	o.changes++
}

// doubt adds the outcome of a request that is about to be sent.
func (m *model) doubt(o *object, content []byte) {
	m.allow(o, content)
	o.marks = marks{}
}

// undisturbed reports whether no recovery has run since recoveries had that value.
func (m *model) undisturbed(recoveries int) bool {
	return recoveries == m.recoveries && recoveries%2 == 0
}

// settle rules out all other contents, unless a recovery may have undone the request.
func (m *model) settle(o *object, recoveries int, contents ...[]byte) bool {
	if !m.undisturbed(recoveries) {
		return false
	}
	for _, c := range o.contents {
		o.past = append(o.past, formerContent{c, time.Now()})
	}
	o.contents = contents
	return true
}

// mayForget allows that a recovery undoes each change whose response came after since. It must be
// called in pairs, before and after the recovery: no response in between is relied on. The caller
// holds mu.
func (w *world) mayForget(since time.Time) {
	m := &w.model
	m.recoveries++
	all := slices.Clone(m.objects)
	for _, u := range m.uploads {
		all, u.doubtful = append(all, u.parts...), u.doubtful || u.created.After(since)
	}
	for _, o := range all {
		o.past = slices.DeleteFunc(o.past, func(p formerContent) bool {
			if p.until.After(since) {
				m.allow(o, p.content)
			}
			return p.until.After(since)
		})
		if o.marks.changed.After(since) {
			o.marks = marks{}
		}
	}
	if w.keyring != nil && len(w.keyring.removed) > 0 {
		w.restoreKeys()
	}
	w.admin.mayForget(since)
	w.sitesMayForget(since)
}

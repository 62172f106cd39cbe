package simulation

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"ashlar/s3gw"
	"ashlar/s3gw/changes"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/sigv4"
	"ashlar/s3gw/store"
	"ashlar/tools/signed"
	"ashlar/tools/signed/signedtest"
	"ashlar/tools/undelete"
)

// `ashlar undelete --to`, through the S3 handler of a gateway. It runs and is killed during every
// event, and runs to its end once the cluster is healthy. All other clients change its keys too.

const (
	pastPrefix = "past/"
	pastKeys   = 5
	// undeleteStream is the random stream that nothing else draws from.
	undeleteStream = 0x756e64
)

// Returns is the property of a restore to a time.
const Returns Property = "(l) a restore to a time returns each object, or names it"

// WithUndelete returns the scenario with versioning, and with restores to a time, which no quota stops.
func (s Scenario) WithUndelete() Scenario {
	s.Undelete, s.Shape.Versioned, s.Shape.Metered = true, true, false
	return s
}

// pastState is the time to which the keys below pastPrefix are restored.
type pastState struct {
	rand    *rand.Rand // the director's
	at      time.Time
	objects map[string]pastObject
}

// pastObject is the current version of a key. A delete marker has no content.
type pastObject struct {
	version string
	content []byte
}

func pastKey(i int) string { return fmt.Sprint(pastPrefix, i) }

// rememberPast writes a short history, and notes its end.
func (w *world) rememberPast(seed uint64) {
	p := &pastState{rand: rand.New(rand.NewPCG(seed, undeleteStream))}
	if p.rand.IntN(4) > 0 {
		w.insist(Recovery, "starting the change feed", func() error {
			reader := store.Reader{Name: changes.Reader, Keep: 365 * 24 * time.Hour, KeepChanges: 1 << 20}
			return w.s3.Subscribe(w.ctx, bucket, reader, func(store.Access) ([]byte, error) { return []byte("on"), nil })
		})
	}
	w.changePast(p.rand, pastKeys+2)
	w.pass(time.Second)
	p.at, p.objects = time.Now(), w.currentPast()
	w.past = p
}

// changePast overwrites, creates and deletes objects.
func (w *world) changePast(r *rand.Rand, n int) {
	for range n {
		key := pastKey(r.IntN(pastKeys))
		if r.IntN(4) > 0 {
			_ = w.putKey(r, write{key: key}) // the model keeps both outcomes
			continue
		}
		ctx, cancel := w.requestContext()
		_, _ = oneOf(r, w.gateways...).DeleteObject(ctx, bucket, key, "", account, store.Conditions{}) // a marker changes no version
		cancel()
	}
}

// currentPast reads the keys from a healthy cluster.
func (w *world) currentPast() map[string]pastObject {
	all := map[string]pastObject{}
	w.insist(Readable, "reading the restored keys", func() error {
		versions, err := w.versions(w.gateways[0], store.ListMax)
		for _, v := range versions {
			if !v.Latest || !strings.HasPrefix(v.Key, pastPrefix) || err != nil {
				continue
			}
			o := pastObject{version: v.Version}
			if !v.DeleteMarker {
				_, o.content, err = w.fetch(w.gateways[0], &object{key: v.Key, version: v.Version})
			}
			all[v.Key] = o
		}
		return err
	})
	return all
}

// undeleteBefore starts a restore. It returns at a random point of that, or as its first change
// begins, so that the next event hits it.
func (w *world) undeleteBefore() {
	if w.past == nil {
		return
	}
	r := rand.New(rand.NewPCG(w.past.rand.Uint64(), 0))
	var writing atomic.Bool
	w.clients.Go(func() {
		defer writing.Store(true)
		w.changePast(r, 2)
		killed := oneOf(r, 2*time.Second+time.Duration(r.Int64N(int64(20*w.shape.DiskDelay))), 10*time.Second, time.Minute)
		_, _, err := w.undelete(oneOf(r, w.gateways...), undelete.RestoreOptions{To: w.past.at, KeepUnproven: true}, killed, &writing)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.count("restore to a time", err)
	})
	w.hurry(eventPace)
	most := oneOf(w.past.rand, time.Duration(w.past.rand.Int64N(int64(20*w.shape.DiskDelay))), 5*time.Second, 5*time.Second)
	for end := time.Now().Add(most); !writing.Load() && time.Now().Before(end); {
		time.Sleep(w.shape.DiskDelay)
	}
}

// undelete runs the command, and kills it after the limit. It sets writing at its first change. Its results are by key.
func (w *world) undelete(g *gateway, o undelete.RestoreOptions, limit time.Duration, writing *atomic.Bool) (undelete.Summary, map[string]undelete.Result, error) {
	ctx, cancel := context.WithTimeout(w.ctx, limit)
	defer cancel()
	handler := s3gw.New(s3gw.Options{Backend: modelledCopies{g.Store, w}, Credentials: ownerKey{}}).Handler()
	client := &signed.Client{
		Endpoint: "https://gateway.test", Keys: signed.Keys{AccessKey: account, SecretKey: account, Region: "us-east-1"},
		HTTP: &http.Client{Transport: signedtest.Transport{Handler: http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPut || r.Method == http.MethodDelete {
				writing.Store(true)
			}
			handler.ServeHTTP(out, r)
		})}},
	}
	results := map[string]undelete.Result{}
	o.Bucket, o.Prefix = bucket, pastPrefix
	o.Planned = func(undelete.Summary) error { return nil }
	o.Each = func(r undelete.Result) error {
		results[r.Key] = r
		return nil
	}
	sum, err := undelete.Restore(ctx, client, o)
	return sum, results, err
}

// ownerKey accepts the name of the bucket's owner as its root key.
type ownerKey struct{}

func (ownerKey) Lookup(context.Context, string, string) (sigv4.Credential, error) {
	who := &iam.Identity{Kind: iam.Root, Account: &iam.Account{ID: iam.RootID, Canonical: account}}
	return sigv4.Credential{Secret: account, Account: account, Holder: who}, nil
}

// modelledCopies enters the copies of a restore in the model, so that the checker protects them.
type modelledCopies struct {
	*store.Store
	w *world
}

func (m modelledCopies) CopyObject(ctx context.Context, req *store.CopyRequest) (stored store.Object, err error) {
	content := m.w.contentOf(req.Source.Key, req.Source.Version)
	if content == nil { // the version was never acknowledged
		return m.Store.CopyObject(ctx, req)
	}
	_ = m.w.write(write{method: "copy of a restore", key: req.Put.Key, content: content, send: func(ctx context.Context, _ string) (store.Object, error) {
		stored, err = m.Store.CopyObject(ctx, req)
		if _, ofSource := errors.AsType[*store.SourceError](err); ofSource || notFound(err) || errors.Is(err, store.ErrPreconditionFailed) {
			return stored, store.ErrConflict // other clients change the key
		}
		return stored, err
	}}) // the command gets the error of the store
	return stored, err
}

// contentOf returns what a version has if it exists, or nil if the model does not know.
func (w *world) contentOf(key, version string) []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, o := range w.model.writes[key] {
		if i := slices.IndexFunc(o.contents, func(c []byte) bool { return c != nil }); o.version == version && i >= 0 {
			return o.contents[i]
		}
	}
	return nil
}

// undeleteToEnd repeats the command, with consent, until no key fails. Began is that of the first run with changes.
func (w *world) undeleteToEnd(to time.Time) (sum undelete.Summary, results map[string]undelete.Result) {
	var began time.Time
	w.insist(Returns, "ashlar undelete --to", func() (err error) {
		w.hurry(eventPace)
		sum, results, err = w.undelete(w.gateways[0], undelete.RestoreOptions{To: to, AcceptRisks: true}, time.Minute, new(atomic.Bool))
		if began.IsZero() {
			began = sum.Began
		}
		if err == nil && sum.Keys[undelete.Failed]+sum.Keys[undelete.Skipped] > 0 {
			err = fmt.Errorf("the results are %v", results)
		}
		return err
	})
	sum.Began = began
	return sum, results
}

// checkNoGuess requires that a restore without consent would hide no object that existed at the time.
func (w *world) checkNoGuess() {
	var results map[string]undelete.Result
	w.insist(Returns, "ashlar undelete --to --keep-unproven --dry-run", func() (err error) {
		w.hurry(eventPace)
		_, results, err = w.undelete(w.gateways[0], undelete.RestoreOptions{To: w.past.at, KeepUnproven: true, DryRun: true}, time.Minute, new(atomic.Bool))
		return err
	})
	for i := range pastKeys {
		key := pastKey(i)
		if was := w.past.objects[key]; results[key].Type == undelete.Deleted && was.content != nil {
			w.fail(Returns, "%s had version %q, and would be hidden without consent", key, was.version)
		}
	}
}

// finishUndelete requires that a restore returns the keys to what they held, and that it can be undone.
func (w *world) finishUndelete() {
	if w.past == nil || w.over() {
		return
	}
	w.clients.Wait()
	w.changePast(w.past.rand, 2)
	w.checkNoGuess()
	before := w.currentPast()
	sum, results := w.undeleteToEnd(w.past.at)
	w.note("ashlar undelete --to: %v, unproven: %q", sum.Keys, sum.Unproven)
	after := w.currentPast()
	var kept []store.Object
	w.insist(Recovery, "listing the versions", func() (err error) { kept, err = w.versions(w.gateways[0], store.ListMax); return err })
	for i := range pastKeys {
		key := pastKey(i)
		was := w.past.objects[key]
		exists := slices.ContainsFunc(kept, func(v store.Object) bool { return v.Key == key && v.Version == was.version })
		checked := "restored key that is checked"
		switch named := results[key].Type == undelete.Impossible; {
		case sum.Unproven != "" && (!exists && was.version != "" || w.wasImported(&object{key: key})):
			checked = "restored key that is unproven"
		case named && (exists || was.content == nil):
			w.fail(Returns, "%s had version %q, which is not lost, but the result is %v", key, was.version, results[key])
		case named:
			checked = "key that cannot be restored"
		case !bytes.Equal(after[key].content, was.content):
			w.fail(Returns, "%s had version %q, and has other content in version %q after %v", key, was.version, after[key].version, results[key])
		}
		w.change(func() { w.count(checked, nil) })
	}
	if sum.Began.IsZero() {
		return
	}
	w.undeleteToEnd(sum.Began)
	for key, o := range w.currentPast() {
		if !bytes.Equal(o.content, before[key].content) {
			w.fail(Returns, "after the undo, %s lacks the content of version %q", key, before[key].version)
		}
	}
}

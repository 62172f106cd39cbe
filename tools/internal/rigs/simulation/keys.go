package simulation

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	placement "ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/store"
	"ashlar/tools/internal/encryption/rewrap"
)

// Encryption with the real keyring, and its rotation as docs/tasks/keys.md describes it.

const (
	// rewrapMax bounds the step that seals all data keys again.
	rewrapMax = 2 * time.Minute
	// loadTime is enough for a gateway to load a file, or to reject it.
	loadTime = 15 * time.Second
)

// keyFiles are the keyrings of all gateways. world.mu guards them.
type keyFiles struct {
	dir   string
	paths []string
	rings []*keyring.Live
	// lines is the operator's copy, with every key that there ever was. The gateways lack those of removed.
	lines, removed []string
	// kms is the key that clients name.
	kms       string
	rotations int
	// older: the gateways' files are from a snapshot.
	older    bool
	rotating atomic.Bool
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func newKeyFiles() *keyFiles {
	dir, err := os.MkdirTemp("", "ashlar-simulation-")
	must(err)
	k := &keyFiles{dir: dir, kms: "kms0"}
	k.add(keyring.KindS3, "s0")
	k.add(keyring.KindKMS, k.kms)
	return k
}

func (k *keyFiles) remove() { must(os.RemoveAll(k.dir)) }

func (k *keyFiles) add(kind, name string) {
	line, err := keyring.Append(nil, kind, name)
	must(err)
	k.lines = append(k.lines, string(line))
}

func (k *keyFiles) text() []byte {
	kept := slices.DeleteFunc(slices.Clone(k.lines), func(line string) bool { return slices.Contains(k.removed, strings.Fields(line)[1]) })
	return fmt.Appendf(nil, "%sdefault %s\n", strings.Join(kept, ""), k.kms)
}

func (k *keyFiles) copyTo(gateway int) { must(os.WriteFile(k.paths[gateway], k.text(), 0o600)) }

// putBack gives all gateways the file of a snapshot.
func (k *keyFiles) putBack(text []byte) {
	k.older = k.older || !bytes.Equal(text, k.text())
	for _, path := range k.paths {
		must(os.WriteFile(path, text, 0o600))
	}
}

// awaitsKeys reports whether the status admits that the gateways may lack keys.
func (w *world) awaitsKeys() bool {
	return w.keyring != nil && w.keyring.older && w.status.Verdict != health.Healthy
}

// keyPacer keeps the keyring's polls at their production periods during a rotation, which relies on them.
type keyPacer struct {
	*pacer
	rotating *atomic.Bool
}

func (p keyPacer) Pause(d time.Duration) time.Duration {
	if p.rotating.Load() {
		return d
	}
	return p.pacer.Pause(d)
}

// joinKeyring loads the file of a gateway, after writing it if this is the first start.
func (w *world) joinKeyring(g *gateway, place *placement.Client) *keyring.Live {
	w.mu.Lock()
	k := w.keyring
	path := filepath.Join(k.dir, g.node.name)
	if !slices.Contains(k.paths, path) {
		k.paths, k.rings = append(k.paths, path), append(k.rings, nil)
		k.copyTo(len(k.paths) - 1)
	}
	ring, err := keyring.Follow(path)
	must(err)
	ring.Self.Name, k.rings[slices.Index(k.paths, path)] = g.node.name, ring
	w.mu.Unlock()
	place.ReportGateway(ring.Report)
	follow := ring.Join(keyring.Cluster{Meta: g.rows, Maps: place.Map, Status: place.Status, Log: w.log})
	w.wg.Go(func() { follow(ashlar.WithPacer(g.process.ctx, keyPacer{w.gatewayPacer, &k.rotating})) })
	return ring
}

func (w *world) someEncryption(r *rand.Rand) *store.Encryption {
	if w.keyring == nil {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return oneOf(r, nil, &store.Encryption{Mode: store.SSES3}, &store.Encryption{Mode: store.SSEKMS}, &store.Encryption{Mode: store.SSEKMS, KeyID: w.keyring.kms})
}

// restoreKeys puts the old keys back, as the manual demands after a restore. The caller holds mu.
func (w *world) restoreKeys() {
	k := w.keyring
	if k == nil || len(k.removed) == 0 && !k.older {
		return
	}
	k.removed, k.older = nil, false
	for i, ring := range k.rings {
		k.copyTo(i)
		must(ring.Reload())
	}
}

// rotateKeys replaces the key of SSE-S3, that of SSE-KMS or both, while slow PUTs use the old ones.
func (w *world) rotateKeys(c choice) string {
	k := w.keyring
	if k == nil || k.rotating.Swap(true) {
		return ""
	}
	r := rand.New(rand.NewPCG(c.Uint64(), 0))
	kinds := oneOf(r, []string{keyring.KindS3}, []string{keyring.KindKMS}, []string{keyring.KindS3, keyring.KindKMS})
	w.wg.Go(func() {
		defer k.rotating.Store(false)
		w.inBackground(func() { w.rotate(r, kinds) })
	})
	w.requests(c.Rand, 4, time.Minute)
	return strings.Join(kinds, " and ")
}

func (w *world) rotate(r *rand.Rand, kinds []string) {
	var slow sync.WaitGroup
	defer slow.Wait()
	scanned, scanEnded := context.WithCancel(w.ctx)
	defer scanEnded()
	k := w.keyring
	w.mu.Lock()
	k.rotations++
	old, recoveries := k.kms, w.model.recoveries
	w.mu.Unlock()
	named := store.Encryption{Mode: store.SSEKMS, KeyID: old}
	for _, e := range []store.Encryption{{Mode: store.SSES3}, {Mode: store.SSEKMS}, named, named} {
		r := rand.New(rand.NewPCG(r.Uint64(), 0))
		slow.Go(func() { w.putSlowly(r, &e, scanned.Done()) })
	}
	_ = ashlar.Sleep(w.ctx, step)

	req := rewrap.Request{KMS: map[string]string{}}
	name := fmt.Sprint("kms", k.rotations)
	w.change(func() {
		for _, kind := range kinds {
			k.add(kind, fmt.Sprint(map[string]string{keyring.KindS3: "s", keyring.KindKMS: "kms"}[kind], k.rotations))
		}
	})
	w.copyKeys(r)
	if slices.Contains(kinds, keyring.KindKMS) {
		_ = ashlar.Sleep(w.ctx, 3*step)
		w.change(func() { k.kms, req.KMS[old] = name, name })
		w.copyKeys(r)
	}
	var err error
	w.change(func() { req.Ring, err = keyring.Parse(k.text()) })
	must(err)
	unused, err := w.rewrap(req)
	w.note("the keys are re-wrapped, and %v are unused: %v", unused, err)
	scanEnded()
	_ = ashlar.Sleep(w.ctx, oneOf(r, 0, step, loadTime))
	w.removeKeys(r, unused, recoveries)
}

// copyKeys copies the file to one gateway after the other.
func (w *world) copyKeys(r *rand.Rand) {
	for _, i := range r.Perm(len(w.gateways)) {
		w.change(func() { w.keyring.copyTo(i) })
		_ = ashlar.Sleep(w.ctx, oneOf(r, 0, 0, 3*step))
	}
}

// rewrap returns the keys that the command calls unused. It runs it again while it names none.
func (w *world) rewrap(req rewrap.Request) (unused []string, err error) {
	ctx, cancel := context.WithTimeout(w.ctx, rewrapMax)
	defer cancel()
	for n := 0; n < 2 && len(unused) == 0 && ctx.Err() == nil; n++ {
		m := w.operator.Map()
		cluster := &rewrap.Cluster{Meta: rewrap.Bind(w.rows, m), Shards: len(m.Shards), Status: w.operator.Status, Say: func(string, ...any) {}}
		var report *rewrap.Report
		if report, err = cluster.Rewrap(ctx, req); err != nil {
			continue
		}
		for _, u := range report.Keys {
			if !u.UnusedSince.IsZero() && (u.Kind == keyring.KindS3 && u.Name != req.Ring.Selected(store.SSES3, "").Name || req.KMS[u.Name] != "") {
				unused = append(unused, u.Name)
			}
		}
	}
	return unused, err
}

// removeKeys takes lines out of all files, and puts them back if a gateway does not accept that.
func (w *world) removeKeys(r *rand.Rand, names []string, recoveries int) {
	k := w.keyring
	w.change(func() {
		if !w.model.undisturbed(recoveries) {
			names = nil
		}
		k.removed = append(k.removed, names...)
	})
	if len(names) == 0 {
		return
	}
	w.copyKeys(r)
	_ = ashlar.Sleep(w.ctx, loadTime)
	kept := slices.ContainsFunc(k.rings, func(ring *keyring.Live) bool { return ring.Report().Problem != "" })
	w.change(func() {
		w.count("removal of a key", nil)
		if kept {
			w.noteLocked("a gateway needs %v, so the lines are put back", names)
			w.restoreKeys()
		}
	})
}

// putSlowly sends a PUT that ends at a random time, or soon after the rotation's scan.
func (w *world) putSlowly(r *rand.Rand, e *store.Encryption, scanned <-chan struct{}) {
	g, content := oneOf(r, w.gateways...), w.someContent(r)
	most, after := oneOf(r, rewrapMax, rewrapMax, rewrapMax, time.Duration(r.Int64N(int64(time.Minute)))), oneOf(r, 0, 0, 0, 2*step, loadTime)
	b := newBody(content)
	b.stall = func() {
		select {
		case <-scanned:
			_ = ashlar.Sleep(w.ctx, after)
		case <-time.After(most):
		}
	}
	_ = w.write(write{method: "slow PUT", content: content, slow: most + after, old: true, send: func(ctx context.Context, key string) (store.Object, error) {
		return g.PutObject(ctx, &store.PutRequest{Bucket: bucket, Key: key, Owner: account, Encryption: e}, b)
	}}) // the model keeps both outcomes
}

package rewrite

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
)

func (r *rig) setCompression(on bool) {
	r.change(func() {
		r.m.Level, r.m.Stored, r.m.Settings.MoveBytes = topology.Level6, topology.StoresCompression, 1<<30
	})
	r.must(r.Store.SetCompression(r.t.Context(), "b", on))
}

func (r *rig) saved(bucket string) uint64 {
	u, err := r.Store.BucketUsage(r.t.Context(), bucket)
	r.must(err)
	return uint64(u.SavedBytes)
}

// finish applies a plan, and requires that it ends and leaves nothing to do.
func (r *rig) finish(p Plan) {
	r.t.Helper()
	r.must(r.Apply(r.t.Context(), p.ID))
	if report, next := r.after(time.Minute), r.plan(); report.State != Finished || next.ID != "" {
		r.t.Fatalf("%+v, and the next plan is %+v", report, next)
	}
}

func TestPlanConvertsInBothDirections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.gateway()
		noise, zeros := make([]byte, objectBytes), make([]byte, objectBytes)
		_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
		put := func(bucket, key string, content []byte, e *store.Encryption) {
			_, err := r.Store.PutObject(t.Context(), &store.PutRequest{Bucket: bucket, Key: key, Encryption: e}, body{bytes.NewReader(content)})
			r.must(err)
		}
		r.must(r.Store.CreateBucket(t.Context(), "me", "plain", ""))
		put("plain", "zeros", zeros, nil)
		put("b", "noise", noise, nil)
		put("b", "secret", zeros, &store.Encryption{Mode: store.SSEC, CustomerKey: make([]byte, 32)})
		seen := func() (all string) {
			for _, key := range []string{"0", "17", "noise"} {
				o, err := r.Store.HeadObject(t.Context(), "b", key, "")
				r.must(err)
				stream, err := r.Store.OpenObject(t.Context(), &o, 0, o.Bytes)
				r.must(err)
				content, err := io.ReadAll(stream)
				r.must(err)
				r.must(stream.Close())
				all += fmt.Sprintln(o.Version, o.ETag, o.Modified, o.Bytes, bytes.Equal(content, zeros), bytes.Equal(content, noise))
			}
			return all
		}
		before := seen()

		r.setCompression(true)
		p := r.plan()
		if want := (ConversionPlan{Versions: objects + 1, Bytes: (objects + 1) * objectBytes}); p.Compress != want || p.Decompress.Versions != 0 || p.CustomerEncrypted != 1 || p.Seconds == 0 {
			t.Fatalf("%+v", p)
		}
		if r.after(time.Minute) != nil || r.saved("b") != 0 {
			t.Fatal("the job began without apply")
		}
		r.finish(p)
		saved := r.saved("b")
		if saved < objects*objectBytes*9/10 || r.saved("plain") != 0 || seen() != before {
			t.Fatalf("%d bytes are saved, and %d in the other bucket. Clients saw\n%sand now\n%s", saved, r.saved("plain"), before, seen())
		}

		r.setCompression(false)
		p = r.plan()
		if want := (ConversionPlan{Versions: objects, Bytes: objects*objectBytes - saved, Growth: saved}); p.Decompress != want || p.Compress.Versions != 0 || p.CustomerEncrypted != 0 {
			t.Fatalf("%+v, want %+v", p, want)
		}
		r.finish(p)
		if r.saved("b") != 0 || seen() != before {
			t.Fatalf("%d bytes are saved. Clients saw\n%sand now\n%s", r.saved("b"), before, seen())
		}
	})
}

// A job may have passed a bucket before its setting changes, so the next plan starts over.
func TestAnotherSettingNeedsAnotherPlan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.setCompression(true)
		r.must(r.Apply(t.Context(), r.plan().ID))
		first := r.after(time.Second)
		r.setCompression(true)
		if r.plan().ID != "" {
			t.Error("a second plan without a change")
		}
		r.setCompression(false)
		r.setCompression(true)
		r.must(r.Apply(t.Context(), r.plan().ID))
		if second := r.after(time.Second); !second.Started.After(first.Started) {
			t.Errorf("%+v continues as %+v", first, second)
		}
	})
}

func TestPlanFromBeforeASwitchIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.gateway()
		r.setCompression(true)
		compressing := r.plan()
		r.finish(compressing)
		r.setCompression(false)
		if err := r.Apply(t.Context(), compressing.ID); !ashlar.Is(err, ashlar.Stale) {
			t.Errorf("the plan that compresses: %v", err)
		}
		r.after(time.Minute)
		if r.saved("b") == 0 {
			t.Error("it has decompressed the objects")
		}
		if id, err := r.CurrentID(t.Context()); err != nil || id != r.plan().ID {
			t.Errorf("the current name is %q, and the plan's %q: %v", id, r.plan().ID, err)
		}
	})
}

func TestGatewayWithAnOldMapDoesNotFinishAConversion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.setCompression(true)
		r.must(r.Apply(t.Context(), r.plan().ID))
		r.change(func() { r.m.Stored = 0 })
		r.gateway()
		if report := r.after(5 * time.Minute); report.State == Finished {
			t.Fatalf("%d bytes are saved: %+v", r.saved("b"), report)
		}
		r.change(func() { r.m.Stored = topology.StoresCompression })
		if report := r.after(5 * time.Minute); report.State != Finished || r.saved("b") == 0 {
			t.Errorf("%d bytes are saved: %+v", r.saved("b"), report)
		}
	})
}

func TestDecompressionWaitsForFreeSpace(t *testing.T) {
	if testing.Short() {
		t.Skip("polls for minutes of virtual time")
	}
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.gateway()
		r.setCompression(true)
		r.finish(r.plan())
		r.change(func() { r.usable, r.used = objects*objectBytes/2, 0 })
		r.setCompression(false)
		r.must(r.Apply(t.Context(), r.plan().ID))
		report := r.after(5 * time.Minute)
		r.change(func() {
			if report.State != Running || report.Waiting == "" || r.used == 0 || r.used > r.usable*91/100 {
				t.Errorf("%d of %d bytes are used: %+v", r.used, r.usable, report)
			}
		})
	})
}

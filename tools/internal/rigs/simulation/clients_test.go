//go:build integration

package simulation

import (
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"ashlar"
	"ashlar/s3gw/store"
)

func TestLinearizable(t *testing.T) {
	read := func(content string) access { return access{reads: true, content: content} }
	swap := func(from, to string, o outcome) access { return access{content: to, expects: &from, outcome: o} }
	for name, tc := range map[string]struct {
		inTurn []access // on a key that has "a"
		want   bool
	}{
		"a stale read":                       {[]access{{content: "b"}, read("a")}, false},
		"an unknown write comes late":        {[]access{{content: "b", outcome: unknown}, read("a"), read("b")}, true},
		"an unknown write is taken back":     {[]access{{content: "b", outcome: unknown}, read("b"), read("a")}, false},
		"an earlier write comes late":        {[]access{{content: "b", outcome: earlier}, read("a"), read("b")}, true},
		"an earlier write passes a later":    {[]access{{content: "b", outcome: earlier}, {content: "c"}, read("b")}, false},
		"two writers meet one condition":     {[]access{swap("a", "b", succeeded), swap("a", "c", succeeded)}, false},
		"the second is rejected":             {[]access{swap("a", "b", succeeded), swap("a", "c", rejected), read("b")}, true},
		"a rejected write has an effect":     {[]access{swap("x", "b", rejected), read("b")}, false},
		"a condition that holds is rejected": {[]access{swap("a", "b", rejected)}, false},
	} {
		var history []porcupine.Operation
		for i, a := range tc.inTurn {
			op := porcupine.Operation{Input: a, Call: int64(2 * i), Return: int64(2*i + 1)}
			if a.outcome >= unknown {
				op.Return = math.MaxInt64
			}
			history = append(history, op)
		}
		if got := linearizable("a", history); got != tc.want {
			t.Errorf("%s: linearizable is %t", name, got)
		}
	}
}

// Each case changes the bucket behind the model's back. The first object is older than since.
func TestClientsNotice(t *testing.T) {
	remove := func(w *world, o *object) {
		if _, err := w.s3.DeleteObject(w.ctx, bucket, o.key, o.version, account, store.Conditions{}); err != nil {
			panic(err)
		}
	}
	undo := func(n int) func(*world, time.Time) {
		return func(w *world, since time.Time) {
			w.change(func() { w.mayForget(since) })
			remove(w, w.model.objects[n])
			w.change(func() { w.mayForget(since) })
			_ = w.get(w.model.objects[n])
		}
	}
	for _, tc := range []struct {
		name string
		want Property
		do   func(*world, time.Time)
	}{
		{"a recovery undoes a late write", "", undo(1)},
		{"a recovery undoes an early write", HonestLoss, undo(0)},
		{"a listing lacks an object", Consistent, func(w *world, _ time.Time) { remove(w, w.model.objects[0]) }},
		{"the reader skips a change", Consistent, func(w *world, _ time.Time) { w.reader.at[0].Seq++ }},
		{"a tag vanishes", Consistent, func(w *world, _ time.Time) {
			o := w.model.objects[0]
			w.mark(w.gateways[0], w.fork(), o)
			_, _ = w.s3.SetTags(w.ctx, bucket, o.key, o.version, nil)
			_ = w.get(o)
		}},
		{"an upload vanishes", HonestLoss, func(w *world, _ time.Time) {
			w.startUpload(w.gateways[0], w.fork())
			_ = w.s3.AbortUpload(w.ctx, bucket, w.model.uploads[0].key, w.model.uploads[0].id)
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			shape := Shape{Hosts: 1, Zones: 1, Disks: 3, Large: ashlar.Code{K: 2, M: 1}, Small: ashlar.Code{K: 1, M: 2}, Groups: 2, Shards: 1, Objects: 1, Fill: 2}
			shape.Feed = true
			r := run(t, Scenario{Shape: shape}, nil, func(w *world) {
				w.populate()
				since := time.Now()
				time.Sleep(time.Second)
				w.put(w.fork(), nil)
				if w.failed() {
					t.Error("it failed too early")
				}
				tc.do(w, since)
				w.finishClients()
			})
			if r.Failure == nil && tc.want != "" || r.Failure != nil && r.Failure.Property != tc.want {
				t.Errorf("want a violation of %q:\n%s", tc.want, strings.Join(r.History, "\n"))
			}
		})
	}
}

// A write that has failed gives no ETag, so the client's next condition cannot name its content.
func TestAConditionAfterAnUnknownWriteIsJudgedAsSent(t *testing.T) {
	shape := threeHosts
	shape.Groups, shape.Shards, shape.Objects, shape.Fill = 2, 1, 3, 2
	run(t, Scenario{Shape: shape}, nil, func(w *world) {
		w.populate()
		g, r, c := w.gateways[0], w.fork(), w.newContest(nil)
		side, content := []*node{g.node}, smallContent(r)
		cutOff := &cut{from: side, to: w.others(side)}
		w.change(func() { w.cuts = append(w.cuts, cutOff) })
		last, err := c.write(g, content, nil)
		if err == nil {
			t.Error("a gateway that is cut off has written")
		}
		w.change(func() { w.cuts = nil })
		w.pass(time.Minute)
		if _, err := g.PutObject(w.ctx, &store.PutRequest{Bucket: bucket, Key: c.o.key, Owner: account}, newBody(content)); err != nil { // it arrives late
			t.Error(err)
		}
		if found, err := c.get(g); err != nil || found.content != string(content) {
			t.Errorf("the late write is not read: %v", err)
		}
		if _, err := c.write(g, smallContent(r), &last); !errors.Is(err, store.ErrPreconditionFailed) {
			t.Errorf("the conditional write ends with %v", err)
		}
		if !linearizable("", c.history) {
			t.Errorf("the history is not linearizable:\n%v", c)
		}
	})
}
